package intent

import (
	"context"
	"hash/maphash"
	"sync/atomic"

	"klatch/proto"
	"klatch/store"
)

// settlement is the replacement of one intent after its transaction has committed.
type settlement struct {
	key    proto.Key
	cas    store.CAS     // of the record, as callers see it
	stored store.CAS     // in the base store, or zero if unknown; set before done is closed
	done   chan struct{} // closed when the attempt has ended
}

// settlements remembers the latest settlements of one Store, so that the next write of a record neither collides with
// its settlement nor has to read it. Keys displace each other, which only costs time. It is safe for concurrent use.
type settlements struct {
	seed  maphash.Seed
	slots [4096]atomic.Pointer[settlement]
}

func (s *settlements) slot(key proto.Key) *atomic.Pointer[settlement] {
	return &s.slots[maphash.Comparable(s.seed, key)%uint64(len(s.slots))]
}

// begin registers a settlement. The caller must close its channel.
func (s *settlements) begin(key proto.Key, cas store.CAS) *settlement {
	next := &settlement{key: key, cas: cas, done: make(chan struct{})}
	s.slot(key).Store(next)
	return next
}

// await waits for the last settlement of key, and returns it. It returns nil if none is known, or if ctx ends first.
func (s *settlements) await(ctx context.Context, key proto.Key) *settlement {
	last := s.slot(key).Load()
	if last == nil || last.key != key {
		return nil
	}
	select {
	case <-last.done:
		return last
	case <-ctx.Done():
		return nil
	}
}

// translate returns a precondition for the base store that implies the caller's, or false if it takes a read to find
// one that can hold.
func (s *settlements) translate(ctx context.Context, key proto.Key, cas store.CAS) (store.CAS, bool) {
	if last := s.await(ctx, key); last != nil && last.cas == cas && last.stored != 0 {
		return last.stored, true
	}
	return cas, cas != store.Any && !looksCommitted(cas)
}
