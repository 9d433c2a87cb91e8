package keyspace

import (
	"slices"
	"sync"

	"klatch/proto"
)

// sequencer makes this node's transactions on a key publish their messages in commit order. A transaction publishes
// once the peers have confirmed its write. The next one commits during that wait, and could finish its own wait first.
//
// Each attempt takes a ticket after its reads and before its commit. If two commits to a key succeed, the second has
// read what the first wrote, so it has the later ticket. Tickets taken after the commit would not do, because the
// store's replies can overtake each other.
type sequencer struct {
	mu    sync.Mutex              // guards byKey
	byKey map[proto.Key][]*ticket // oldest first
}

// ticket is the position of one attempt among those that use any of its keys.
type ticket struct {
	keys     []proto.Key
	released chan struct{}
}

// take returns a ticket, which the caller must release. It covers all keys atomically, so waits cannot form a cycle.
func (s *sequencer) take(keys []proto.Key) *ticket {
	t := &ticket{keys: keys, released: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		s.byKey[key] = append(s.byKey[key], t)
	}
	return t
}

// await returns once all earlier tickets for the keys of t have been released. It needs no timeout, because their
// holders wait only for a commit and for the peers, and both waits have one.
func (s *sequencer) await(t *ticket) {
	for _, key := range t.keys {
		// A failed attempt releases its ticket at once, so there may be others before it.
		for earlier := s.previous(t, key); earlier != nil; earlier = s.previous(t, key) {
			<-earlier.released
		}
	}
}

// previous returns the ticket before t for a key, or nil if t is the oldest.
func (s *sequencer) previous(t *ticket, key proto.Key) *ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	tickets := s.byKey[key]
	if i := slices.Index(tickets, t); i > 0 {
		return tickets[i-1]
	}
	return nil
}

// release removes t, and wakes the transactions that wait for it.
func (s *sequencer) release(t *ticket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range t.keys {
		s.byKey[key] = slices.DeleteFunc(s.byKey[key], func(other *ticket) bool { return other == t })
		if len(s.byKey[key]) == 0 {
			delete(s.byKey, key)
		}
	}
	close(t.released)
}
