package couchbase

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/couchbase/gocbcore/v10"
	"github.com/couchbase/gocbcore/v10/memd"

	"klatch/store"
)

// binaryFlags mark a document as raw bytes, for all of Couchbase's SDKs.
var binaryFlags = gocbcore.EncodeCommonFlags(gocbcore.BinaryType, gocbcore.NoCompression)

// collection sends requests for documents through gocb's agent, and waits for their results.
//
// It takes the place of gocb.Collection, which cannot be given the collection's ID. gocb asks only the first server of
// the cluster map for that ID, so while that server is down, all requests of a new client would time out.
type collection struct {
	agent *gocbcore.Agent
	id    uint32
	// timeout limits all requests but durable writes.
	timeout, durableTimeout time.Duration
}

// document is the result of a read.
type document struct {
	store.Record
	flags   uint32
	expires time.Time // zero if it never expires, or if the read has not asked
}

// await calls one of the agent's asynchronous methods, and returns its result.
func await[Options, Result any, Callback ~func(Result, error)](
	send func(Options, Callback) (gocbcore.PendingOp, error), opts Options,
) (Result, error) {
	var result Result
	done := make(chan error, 1)
	_, err := send(opts, func(r Result, err error) {
		result = r
		done <- err
	})
	if err == nil {
		err = <-done
	}
	return result, err
}

func (c collection) get(id string) (document, error) {
	result, err := await(c.agent.Get, gocbcore.GetOptions{
		CollectionID: c.id, Key: []byte(id), Deadline: time.Now().Add(c.timeout),
	})
	if err != nil {
		return document{}, err
	}
	return document{Record: store.Record{Value: result.Value, CAS: store.CAS(result.Cas)}, flags: result.Flags}, nil
}

func (c collection) getWithExpiry(id string) (document, error) {
	result, err := await(c.agent.LookupIn, gocbcore.LookupInOptions{
		CollectionID: c.id, Key: []byte(id), Deadline: time.Now().Add(c.timeout),
		Ops: []gocbcore.SubDocOp{
			{Op: memd.SubDocOpGet, Flags: memd.SubdocFlagXattrPath, Path: "$document.exptime"},
			{Op: memd.SubDocOpGet, Flags: memd.SubdocFlagXattrPath, Path: "$document.flags"},
			{Op: memd.SubDocOpGetDoc},
		},
	})
	if err != nil {
		return document{}, err
	}
	expires, expiresErr := strconv.ParseInt(string(result.Ops[0].Value), 10, 64)
	flags, flagsErr := strconv.ParseUint(string(result.Ops[1].Value), 10, 32)
	body := result.Ops[2]
	if errors.Is(body.Err, gocbcore.ErrPathNotFound) { // the value is empty
		body.Err = nil
	}
	doc := document{Record: store.Record{Value: body.Value, CAS: store.CAS(result.Cas)}, flags: uint32(flags)}
	if expires > 0 {
		doc.expires = time.Unix(expires, 0)
	}
	return doc, cmp.Or(body.Err, expiresErr, flagsErr)
}

// getReplica reads a document from its nth replica. A missing one has the CAS store.Absent. Unlike the
// other requests, it does not run under [execute], so it watches ctx itself.
func (c collection) getReplica(ctx context.Context, id string, n int) (store.Record, error) {
	record := store.Record{CAS: store.Absent}
	done := make(chan error, 1)
	receive := func(result *gocbcore.GetReplicaResult, err error) {
		if err == nil {
			record = store.Record{Value: result.Value, CAS: store.CAS(result.Cas)}
		} else if errors.Is(err, gocbcore.ErrDocumentNotFound) {
			err = nil
		}
		done <- err
	}
	opts := gocbcore.GetOneReplicaOptions{
		CollectionID: c.id, Key: []byte(id), ReplicaIdx: n, Deadline: time.Now().Add(c.timeout),
	}
	if _, err := c.agent.GetOneReplica(opts, receive); err != nil {
		return store.Record{}, err
	}
	select {
	case err := <-done:
		return record, err
	case <-ctx.Done():
		return store.Record{}, ctx.Err()
	}
}

// put writes a document on the condition cas, which may also be store.Any or store.Absent.
func (c collection) put(
	id string, value []byte, cas store.CAS, ttl time.Duration, level memd.DurabilityLevel,
) (*gocbcore.StoreResult, error) {
	now := time.Now()
	expires := encodeExpiry(expiry(ttl, now), now)
	deadline, serverTimeout := c.writeLimits(level)
	switch cas {
	case store.Any:
		return await(c.agent.Set, gocbcore.SetOptions{
			CollectionID: c.id, Key: []byte(id), Value: value, Flags: binaryFlags, Expiry: expires,
			DurabilityLevel: level, DurabilityLevelTimeout: serverTimeout, Deadline: deadline,
		})
	case store.Absent:
		return await(c.agent.Add, gocbcore.AddOptions{
			CollectionID: c.id, Key: []byte(id), Value: value, Flags: binaryFlags, Expiry: expires,
			DurabilityLevel: level, DurabilityLevelTimeout: serverTimeout, Deadline: deadline,
		})
	}
	return await(c.agent.Replace, gocbcore.ReplaceOptions{
		CollectionID: c.id, Key: []byte(id), Value: value, Flags: binaryFlags, Expiry: expires, Cas: gocbcore.Cas(cas),
		DurabilityLevel: level, DurabilityLevelTimeout: serverTimeout, Deadline: deadline,
	})
}

func (c collection) remove(id string, cas store.CAS, level memd.DurabilityLevel) (*gocbcore.DeleteResult, error) {
	deadline, serverTimeout := c.writeLimits(level)
	return await(c.agent.Delete, gocbcore.DeleteOptions{
		CollectionID: c.id, Key: []byte(id), Cas: gocbcore.Cas(cas),
		DurabilityLevel: level, DurabilityLevelTimeout: serverTimeout, Deadline: deadline,
	})
}

// writeLimits returns when the client gives up on a write, and how long the server may wait for its replicas. The
// server gives up a little earlier, so that its response still arrives.
func (c collection) writeLimits(level memd.DurabilityLevel) (deadline time.Time, serverTimeout time.Duration) {
	if level == notDurable {
		return time.Now().Add(c.timeout), 0
	}
	return time.Now().Add(c.durableTimeout), max(c.durableTimeout*9/10, durableFloor)
}
