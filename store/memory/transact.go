package memory

import (
	"context"
	"fmt"

	"klatch/store"
	"klatch/store/internal/driver"
)

// Transact implements store.Store.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if err := store.CheckTransaction(changes); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(ctx); err != nil {
		return nil, fmt.Errorf("transact: %w", err)
	}
	for _, c := range changes {
		if driver.Check(c.CAS, s.cas(c.Key)) != nil {
			return nil, fmt.Errorf("transact: %s: %w", c.Key, store.ErrConflict)
		}
	}
	now := s.now()
	written := make([]store.CAS, len(changes))
	for i, c := range changes {
		s.collect(now)
		switch c.Verb {
		case store.Put:
			written[i] = s.write(c.Key, c.Value, c.TTL, now)
		case store.Delete:
			if e := s.records[c.Key]; e != nil {
				s.remove(e)
			}
		}
	}
	return written, nil
}
