package couchbase

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/proto"
	"klatch/store"
)

// All sessions of a tenant depend on its epoch. A starting node needs the store's ID, the cluster secret, the list of
// encryption keys and the tenants, and nearly every server has one of them. These few records rarely change, and stay
// readable while their active server is down.
//
// A replica shows a durable write only once it learns of the commit, which can be after the acknowledgment, or never if
// the active server fails. But replication is ordered, so a replica that has acknowledged a second write shows the
// first. Such a record is therefore written twice, and read from all replicas. One of them was part of the majority, so
// if they agree, they lack no acknowledged write.

// isReadFromReplicas reports whether the rules above apply to a record. It must not be part of a transaction.
func isReadFromReplicas(key proto.Key) bool {
	switch key {
	case proto.StoreIDKey(key.Tenant), proto.SecretsKey(key.Tenant), proto.KeysInUseKey(key.Tenant):
		return true
	}
	return key.Kind == proto.KindEpoch || key.Kind == proto.KindTenant
}

// putAgain repeats the write that has resulted in cas.
func (s *Store) putAgain(
	ctx context.Context, key proto.Key, value []byte, cas store.CAS, ttl time.Duration,
) (store.CAS, error) {
	again, err := s.records.Put(ctx, key, value, store.PutOptions{CAS: cas, TTL: ttl})
	switch {
	case errors.Is(err, store.ErrConflict): // another write has had the same effect
		return cas, nil
	case err != nil: // not %w: the first write has been applied
		return 0, fmt.Errorf("%w: the replicas may not show the write: %v", store.ErrAmbiguous, err)
	}
	return again, nil
}

// getFromReplicas returns a record as all its replicas have it. It returns activeErr if there is no replica, or if one
// fails or differs.
func (s *Store) getFromReplicas(ctx context.Context, key proto.Key, activeErr error) (store.Record, error) {
	c, err := s.connected()
	if err != nil {
		return store.Record{}, activeErr
	}
	t := c.servers.topology()
	var agreed *store.Record
	for i, server := range t.chains[t.vbucket(key.Wire())][1:] {
		if server == noServer {
			continue
		}
		if !t.states[server].isUp() {
			return store.Record{}, activeErr
		}
		record, err := c.servers.collection().getReplica(ctx, key.Wire(), 1+i)
		if err != nil || proto.IsIntent(record.Value) || agreed != nil && !bytes.Equal(record.Value, agreed.Value) {
			return store.Record{}, activeErr
		}
		agreed = &record
	}
	switch {
	case agreed == nil, c.servers.topology() != t: // with a new map, the reads may have missed a replica
		return store.Record{}, activeErr
	case agreed.CAS == store.Absent:
		return store.Record{}, fmt.Errorf("get %s: %w", key, store.ErrNotFound)
	}
	return *agreed, nil
}
