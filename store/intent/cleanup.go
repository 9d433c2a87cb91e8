package intent

import (
	"context"
	"errors"

	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
)

// maxLeftovers limits the transactions that wait for cleanUp. Any others are left to their next writer or their TTL.
const maxLeftovers = 10_000

// cleanUpLater ends a transaction in the background, unless its coordinator does so within lockTimeout.
func (s *Store) cleanUpLater(commit proto.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leftovers == nil {
		s.leftovers = map[proto.Key]bool{}
		s.running.Go(s.cleanUp)
	}
	if len(s.leftovers) < maxLeftovers {
		s.leftovers[commit] = true
	}
}

// cleanUp ends the leftover transactions one by one, until there are none or the Store is closed.
func (s *Store) cleanUp() {
	for {
		keys := s.takeLeftovers()
		if len(keys) == 0 || clock.Sleep(s.open, lockTimeout) != nil {
			return
		}
		for key := range keys {
			c, err := s.find(s.open, key)
			if err == nil {
				err = s.end(s.open, c)
			}
			if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
				s.cleanUpLater(key)
			}
		}
	}
}

// takeLeftovers removes and returns the leftovers. If there are none, cleanUp must return.
func (s *Store) takeLeftovers() map[proto.Key]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := s.leftovers
	s.leftovers = nil
	if len(keys) > 0 {
		s.leftovers = map[proto.Key]bool{}
	}
	return keys
}

// deleteCommit deletes the commit record, now or else later. If the record expires, it is harmless that it comes back:
// a transaction that is done has no intents left, and one that is not will never commit.
func (t *transaction) deleteCommit(ctx context.Context) {
	remove := t.base.Discard
	if t.commit.Done && t.commitTTL() == store.Forever {
		remove = t.base.Delete
	}
	if err := remove(ctx, t.commit.key, t.commit.cas); err != nil && !changed(err) {
		t.cleanUpLater(t.commit.key)
	}
}
