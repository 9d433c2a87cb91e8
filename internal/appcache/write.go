package appcache

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/internal/purge"
)

// This file has a put as its client sees it. register.go runs it at the owner.

const (
	// writeTimeout bounds a write at its owner, which includes the wait for a peer that does not confirm the purge.
	writeTimeout = 6 * time.Second
	// afterMissTimeout is how long a set after a miss waits for the store. It is part of a page's read, so it must not
	// hold up the page in an outage.
	afterMissTimeout = time.Second
	maxIDBytes       = 64
)

// ErrNoOwner reports that the owner of a key has not completed a write that only it can run. The write may have been
// applied, and can be repeated with the same ID.
var ErrNoOwner = errors.New("the node that holds the key has not completed the write")

// Op is the kind of a write.
type Op string

// The writes. docs/contributing/cache-protocol.md#writes says which client call becomes which.
const (
	Set Op = "set"
	// Put is a set that leaves the key empty if somebody has changed it after Header.Since. With
	// [PutRequest.AfterMiss], only deletes and invalidations count.
	Put    Op = "put"
	Add    Op = "add"
	Incr   Op = "incr"
	Touch  Op = "touch"
	Delete Op = "delete"
	// DeleteLoaded spares a value of Set or Add. A transaction repeats its delete with it, and must not release a lock
	// that somebody else has taken meanwhile.
	DeleteLoaded Op = "deleteLoaded"

	endClaim Op = "endClaim" // only purges the keys that have a rival; see claim.go
)

// needsOwner reports whether op depends on the key's value, so that an invalidation cannot stand in for it.
func (op Op) needsOwner() bool { return op == Add || op == Incr || op == Touch }

func (op Op) isDelete() bool { return op == Delete || op == DeleteLoaded }

// WriteStatus is the outcome of a write for one key.
type WriteStatus string

// The outcomes.
const (
	Stored     WriteStatus = "stored"
	Dropped    WriteStatus = "dropped" // the key is empty
	Deleted    WriteStatus = "deleted"
	Exists     WriteStatus = "exists"
	Missing    WriteStatus = "missing"
	NotInteger WriteStatus = "notInteger"
	Overflow   WriteStatus = "overflow"
	Stale      WriteStatus = "stale" // not applied; the client must check, and send the item again
)

// PutRequest runs one kind of write on several keys.
type PutRequest struct {
	FillRequest
	Op Op `json:"op"` // default Put
	// ID is random, and the same in all attempts of a write. Only Put may lack it. Its client then gets no Stale, and
	// may keep the stored value.
	ID string `json:"id"`
	// AfterMiss means that the same web request has missed the keys, so that the values may be the results of loads.
	AfterMiss bool `json:"afterMiss"`
}

func (r PutRequest) validate() error {
	keys := r.keys()
	switch {
	case !slices.Contains([]Op{Set, Put, Add, Incr, Touch, Delete, DeleteLoaded}, r.Op):
		return fmt.Errorf("%w: op must be set, put, add, incr, touch, delete or deleteLoaded", ErrInvalid)
	case len(r.ID) > maxIDBytes || (r.ID == "" && r.Op != Put):
		return fmt.Errorf("%w: %s needs an id of 1 to %d bytes", ErrInvalid, r.Op, maxIDBytes)
	case r.AfterMiss && r.Op != Put:
		return fmt.Errorf("%w: afterMiss is only for the op put", ErrInvalid)
	case len(slices.Compact(slices.Sorted(slices.Values(keys)))) < len(keys):
		return fmt.Errorf("%w: items has a key twice", ErrInvalid)
	}
	for _, item := range r.Items {
		if lack := r.Op.lack(item); lack != "" {
			return fmt.Errorf("%w: each item of %s needs %s", ErrInvalid, r.Op, lack)
		}
	}
	return r.validateItems()
}

// lack returns what an item of op is missing, or "".
func (op Op) lack(item Fill) string {
	switch {
	case (op == Set || op == Add) && !item.isShared():
		return "a value or an integer"
	case (op == Set || op == Put) && item.hasResult() && item.TTL == 0:
		return "a positive ttlMs"
	case op == Incr && item.Integer == nil:
		return "an integer"
	}
	return ""
}

// PutReply is the outcome of a put.
type PutReply struct {
	// Epoch is the highest that the owners know. A client that is behind it must check before its next read.
	Epoch uint64      `json:"epoch"`
	Items []PutResult `json:"items"`
}

// PutResult is the outcome of a put for one key.
type PutResult struct {
	Status  WriteStatus `json:"status"`
	Integer *int64      `json:"integer,omitempty"` // the sum, after Incr
	// Epoch is the one at which the client may keep its stored value. Only a request without an ID gets it.
	Epoch *uint64 `json:"epoch,omitempty"`
}

// Put runs a write at the owner of each key. If it fails, each item may have been applied or not.
//
// A write never moves on to another node, which would not have the value. If the owner fails, a set or a delete becomes
// an invalidation, and the other writes return [ErrNoOwner].
func (s *Service) Put(ctx context.Context, tenant string, req PutRequest) (PutReply, error) {
	req.Op = cmp.Or(req.Op, Put)
	if err := req.validate(); err != nil {
		return PutReply{}, err
	}
	// A write that is abandoned halfway would leave its key empty, although only its client has gone.
	ctx = context.WithoutCancel(ctx)
	c := writeCall{Tenant: tenant, Request: req, ClientKeeps: req.ID == ""}
	if c.ClientKeeps {
		c.Request.ID = rand.Text() // a call to a peer can be repeated too
	}
	results, err := s.sendWrite(ctx, c)
	if err != nil && req.Op.needsOwner() {
		return PutReply{}, err
	}
	epoch, err := s.invalidateUnwritten(ctx, c, results)
	if err != nil && !req.AfterMiss { // the nodes retry it in any case
		return PutReply{}, err
	}
	reply := PutReply{Epoch: epoch, Items: make([]PutResult, len(results))}
	for i, r := range results {
		reply.Items[i].Status = r.Status
		switch {
		case c.needsInvalidation(r):
			reply.Items[i].Status = req.Op.statusOfInvalidation()
		case r.Status == Stored && req.Op == Incr:
			reply.Items[i].Integer = &r.Sum
		case r.Status == Stored && c.ClientKeeps && r.Keepable:
			reply.Items[i].Epoch = &r.Epoch
		}
	}
	if req.Op.isDelete() && len(results) > 1 {
		return s.deleteDerived(ctx, c, results, reply)
	}
	return reply, nil
}

// sendWrite returns the owners' result for each item. After an error, some have no status.
func (s *Service) sendWrite(ctx context.Context, c writeCall) ([]written, error) {
	results := make([]written, len(c.Request.Items))
	continues, err := s.continues(ctx, c.Tenant, c.Request.Position)
	if err != nil {
		return results, err
	}
	if !continues {
		return slices.Repeat([]written{{Status: Stale}}, len(results)), nil
	}
	return s.sendToOwners(ctx, c)
}

// sendToOwners is like sendWrite, for a write whose epoch is known to be one of this store's.
func (s *Service) sendToOwners(ctx context.Context, c writeCall) ([]written, error) {
	results := make([]written, len(c.Request.Items))
	ctx, cancel := context.WithTimeout(ctx, writeTimeout+ackTimeout)
	defer cancel()
	if err := s.awaitPeers(ctx); err != nil {
		return results, fmt.Errorf("%w: %w", ErrNoOwner, err)
	}
	if _, err := s.writes.send(ctx, c, assign(s.owners(), c.keys()), results); err != nil {
		return results, fmt.Errorf("%w: %w", ErrNoOwner, err)
	}
	for _, r := range results {
		if r.Status == Stale { // the client's next check must not return its old epoch again
			_ = s.owner.catchUpQuickly(ctx, c.Tenant, r.Epoch) // after a failure, that check fails too
		}
	}
	return results, nil
}

// needsInvalidation reports whether an item's owner has not run it, and its client will not send it again.
func (c *writeCall) needsInvalidation(r written) bool {
	return r.Status == "" || (r.Status == Stale && c.ClientKeeps)
}

// invalidateUnwritten invalidates the keys that need it. It returns the highest epoch of the write, also with an error.
func (s *Service) invalidateUnwritten(ctx context.Context, c writeCall, results []written) (epoch uint64, _ error) {
	var unwritten []string
	for i, r := range results {
		epoch = max(epoch, r.Epoch)
		if c.needsInvalidation(r) {
			unwritten = append(unwritten, c.Request.Items[i].Key)
		}
	}
	if len(unwritten) == 0 {
		return epoch, nil
	}
	receipt, err := s.owner.invalidate(ctx, c.Tenant, c.Request.invalidation(unwritten))
	return max(epoch, receipt.Epoch), err
}

// statusOfInvalidation returns the status of a write that an invalidation has replaced.
func (op Op) statusOfInvalidation() WriteStatus {
	if op.isDelete() {
		return Missing
	}
	return Dropped
}

// invalidation returns the purge of some of the write's scopes.
func (r PutRequest) invalidation(scopes []string) purge.Invalidation {
	// Nobody waits for the end of a claim, so it may be lost. It has no cache, and so its cover names no value.
	inv := purge.Invalidation{Scopes: scopes, Covers: []string{r.Scope()}}
	if r.AfterMiss {
		inv.Timeout = afterMissTimeout
	}
	return inv
}
