package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"klatch/proto"
)

// Pop removes the named value and decodes it into a T. Of all requests on all nodes, at most one gets a stored value,
// because Pop commits the removal before it returns. It returns the zero value if the value is missing, and with every
// error. A value that cannot be decoded is not removed.
func Pop[T any](c *Current, name string) (T, error) {
	var value, zero T
	found, err := c.pop(name, func(v Value) (err error) {
		value, err = decodeValue[T](name, v)
		return err
	})
	if !found || err != nil {
		return zero, err
	}
	return value, nil
}

// pop removes the named value unless accept returns an error for it. accept may be called several times; the last call
// is for the value that was removed.
func (c *Current) pop(name string, accept func(Value) error) (found bool, err error) {
	if s, err := c.loaded(); s == nil || !c.Has(name) {
		return false, err
	}
	late := c.beforeResponse(func() {
		switch s := c.session; {
		case s == nil: // another goroutine has logged out
		case c.readOnly:
			err = ErrReadOnly
		case c.lockErr != nil:
			err = c.lockErr
		default:
			ctx, cancel := context.WithTimeout(context.WithoutCancel(c.request.Context()), saveTimeout)
			defer cancel()
			before := s.Version()
			found, err = c.manager.pop(ctx, s, name, accept)
			c.wrote = c.wrote || s.Version() != before
		}
	})
	return found, cmp.Or(late, err)
}

// pop is [Current.pop] for a view. It saves none of the view's other changes, and keeps its lease.
func (m *Manager) pop(ctx context.Context, s *Session, name string, accept func(Value) error) (found bool, err error) {
	fork := s.fork()
	own, changed := fork.changes[name]
	if fork.base == nil || changed && !own.isDelta() { // no other request can see the value
		if v, ok := fork.find(name); ok {
			if err = accept(v); err == nil {
				found = true
				s.Delete(name)
			}
		}
		return found, err
	}
	if fork.lease == nil {
		if err := m.awaitWriteBehind(ctx, fork.key(m), 0); err != nil {
			return false, err
		}
	}
	saved, err := m.save(ctx, fork, CommitOptions{sameID: true}, func(next *proto.Session) (bool, error) {
		v, stored := next.Attributes.Get(name)
		if changed {
			v, _ = own.apply(v)
		}
		found = stored || changed
		if !found {
			return false, nil
		}
		return changes{name: {kind: deleteValue}}.applyTo(next), accept(v)
	})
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
	s.base, s.record = saved, s.record.Clone()
	changes{name: {kind: deleteValue}}.applyTo(s.record)
}
