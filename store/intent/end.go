package intent

import (
	"context"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// end resolves a transaction, possibly another node's: it rolls back an undecided one and rolls a committed one
// forward. On failure the intents remain, and the next writer tries again.
func (s *Store) end(ctx context.Context, c *commit) {
	if !c.Done && s.base.Delete(ctx, c.key, c.cas) != nil {
		return // it may have committed in the meantime
	}
	for _, change := range c.Changes {
		v, err := s.inspect(ctx, change.Key)
		if err == nil && v.held == c.key {
			_, err = s.settle(ctx, change.Key, v)
		}
		if err != nil {
			return
		}
	}
	if c.Done {
		_ = s.base.Delete(ctx, c.key, c.cas)
	}
}

// deleteCommit deletes the commit record of a transaction whose intents are all resolved. No writer will come across it
// again, so deleteCommit retries until it succeeds or the Store is closed. After that, cleanup falls to the record's
// TTL.
func (s *Store) deleteCommit(c *commit) {
	for {
		err := s.base.Delete(context.WithoutCancel(s.open), c.key, c.cas)
		if err == nil || changed(err) || clock.Sleep(s.open, lockTimeout) != nil {
			return
		}
	}
}

// settle replaces an intent with the record visible to callers. It is not an error if another writer did so first.
func (s *Store) settle(ctx context.Context, key proto.Key, v view) (store.CAS, error) {
	if v = v.current(); !v.exists() {
		if err := s.base.Delete(ctx, key, v.stored); !changed(err) {
			return 0, err
		}
		return 0, nil
	}
	value, ttl := wrapped(v.Value), store.Forever
	if v.CAS != v.stored { // an unchanged record keeps its CAS
		value = proto.Intent{Exists: true, CAS: uint64(v.CAS), Expires: v.expires, Value: v.Value}.Encode()
	}
	if !v.expires.IsZero() {
		ttl = max(time.Until(v.expires), time.Millisecond)
	}
	cas, err := s.base.Put(ctx, key, value, store.PutOptions{CAS: v.stored, TTL: ttl})
	if changed(err) {
		return 0, nil
	}
	return cas, err
}

// wrapped returns value as stored in the base store: unchanged, unless it could be mistaken for an intent.
func wrapped(value []byte) []byte {
	if proto.IsIntent(value) {
		return proto.Intent{Exists: true, Value: value}.Encode()
	}
	return value
}
