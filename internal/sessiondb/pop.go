package sessiondb

import (
	"context"
	"errors"
	"fmt"
)

// Pop removes the named value and commits the removal, unless accept returns an error for it. accept is called once per
// attempt. Pop saves none of the view's other changes, and keeps its lease.
func (m *Manager) Pop(ctx context.Context, s *Session, name string, accept func(Value) error) (found bool, err error) {
	fork := s.fork()
	own, changed := fork.changes[name]
	if fork.base == nil || changed && !own.isDelta() { // no other request can see the value
		if v, ok := fork.Peek(name); ok {
			if err = accept(v); err == nil {
				found = true
				s.Delete(name)
			}
		}
		return found, err
	}
	remove := func(latest *Session) error {
		if latest.UnderOldID() {
			return ErrReplaced
		}
		v, stored := latest.Peek(name)
		if changed {
			v, _ = own.apply(v)
		}
		found = stored || changed
		if !found {
			return nil
		}
		latest.Delete(name)
		return accept(v)
	}
	saved, err := m.save(ctx, fork, Request{Change: rememberFailure(remove), Conflict: Merge})
	switch {
	case errors.Is(err, ErrGone): // after a rotation, the value is left for a request with the new cookie
		return false, nil
	case err != nil:
		return false, fmt.Errorf("popping a session value: %w", err)
	}
	s.popped(name, fork.changes, saved)
	return found, nil
}

// popped removes the named value from the view, together with the change to it in before. saved is the latest revision.
// The view keeps its other values, so that a Strict save still detects concurrent changes to them.
func (s *Session) popped(name string, before changes, saved *storedRevision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if own, changed := before[name]; changed {
		s.changes = s.changes.beyond(changes{name: own})
	}
	s.base = saved
	s.record = s.record.Clone()
	changes{name: {kind: deleteValue}}.applyTo(s.record)
}
