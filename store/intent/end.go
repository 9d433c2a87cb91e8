package intent

import (
	"context"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// end ends a transaction, also one of another node: it rolls back an undecided one, and completes one that is decided. If end fails,
// the intents stay, and the next writer tries again.
func (s *Store) end(ctx context.Context, c *commit) {
	if !c.Done && s.base.Delete(ctx, c.key, c.cas) != nil {
		return // it may have been decided in the meantime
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

// deleteCommit deletes the commit of a transaction that has replaced all its intents. No writer will find it any more, so it tries
// until it succeeds or the Store is closed. After that, only the commit's own time to live is left.
func (s *Store) deleteCommit(c *commit) {
	for {
		err := s.base.Delete(context.WithoutCancel(s.open), c.key, c.cas)
		if err == nil || changed(err) || clock.Sleep(s.open, lockTimeout) != nil {
			return
		}
	}
}

// settle replaces an intent by the record that callers see. It returns no error if another writer has done this.
func (s *Store) settle(ctx context.Context, key proto.Key, v view) (store.CAS, error) {
	if v = v.current(); !v.exists() {
		if err := s.base.Delete(ctx, key, v.stored); !changed(err) {
			return 0, err
		}
		return 0, nil
	}
	value, ttl := wrapped(v.Value), store.Forever
	if v.CAS != v.stored { // the record has not changed, so it keeps its CAS
		value = proto.Intent{Exists: true, CAS: uint64(v.CAS), Expires: v.expires, Value: v.Value}.Encode()
	}
	if !v.expires.IsZero() {
		ttl = max(time.Until(v.expires), time.Millisecond)
	}
	cas, err := s.base.Put(ctx, key, value, store.PutOptions{CAS: v.stored, TTL: ttl, Durable: true})
	if changed(err) {
		return 0, nil
	}
	return cas, err
}

// wrapped returns the form in which the base store has a value. It is the value itself, unless it looks like an intent.
func wrapped(value []byte) []byte {
	if proto.IsIntent(value) {
		return proto.Intent{Exists: true, Value: value}.Encode()
	}
	return value
}
