package intent

import (
	"context"
	"time"

	"klatch/proto"
	"klatch/store"
)

// end resolves a transaction, possibly another node's: it rolls back an undecided one and rolls a committed one
// forward.
func (s *Store) end(ctx context.Context, c *commit) error {
	if !c.Done {
		if err := s.base.Delete(ctx, c.key, c.cas); err != nil {
			return err // it may have committed in the meantime
		}
		return s.settleAll(ctx, c)
	}
	if err := s.settleAll(ctx, c); err != nil {
		return err
	}
	return s.base.Delete(ctx, c.key, c.cas)
}

// settleAll replaces the intents of a transaction that has committed or never will. It needs neither the commit record
// nor any record to be available in order to settle the others.
func (s *Store) settleAll(ctx context.Context, c *commit) error {
	return concurrently(len(c.Changes), func(i int) error {
		change := c.Changes[i]
		v, err := s.load(ctx, change.Key)
		if err != nil || v.held != c.key {
			return err
		}
		if c.Done {
			v = v.after(change)
		}
		_, err = s.settle(ctx, change.Key, v)
		return err
	})
}

// settle replaces an intent with the record visible to callers. It is not an error if another writer did so first.
func (s *Store) settle(ctx context.Context, key proto.Key, v view) (store.CAS, error) {
	now := s.now()
	v = v.current(now)
	if !v.exists() {
		if err := s.base.Delete(ctx, key, v.stored); !changed(err) {
			return 0, err
		}
		return 0, nil
	}
	envelope := proto.Intent{Exists: true, CAS: uint64(v.CAS), Value: v.Value}
	if v.CAS != v.committedCAS() {
		envelope.Expires = v.expires // the base rounds TTLs up, so each check would prolong the record's life
	}
	value, ttl := envelope.Encode(), store.Forever
	if !v.expires.IsZero() {
		ttl = max(now.Until(v.expires), time.Millisecond)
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
