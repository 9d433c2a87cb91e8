package sessiondb

import (
	"context"
	"errors"
	"fmt"
)

// Pop removes the named value and commits the removal, unless accept returns an error for it. accept is called once per
// attempt. Pop saves none of the view's other changes, and keeps its lease.
//
// The value is the latest one, so the view then shows the latest revision too. If something that the request has read
// has changed in that revision, Pop returns a ConflictError. Neither applies to an independent attribute.
func (m *Manager) Pop(
	ctx context.Context, s *Session, name string, response Response, accept func(Value) error,
) (found bool, err error) {
	defer s.Read(name) // last, so that a request that loses the value to another has no conflict
	fork := s.fork()
	value, visible := fork.Peek(name)
	own, changed := fork.changes[name]
	switch {
	case !visible:
		return false, nil
	case fork.base == nil, changed && !own.isDelta(): // no other request can see the value
		if err := accept(value); err != nil {
			return false, err
		}
		s.Delete(name)
		return true, nil
	}
	independent := m.settings.isIndependent(name)
	if independent {
		response = Response{} // losing a message is no conflict
	}
	remove := func(latest *Session) error {
		if latest.UnderOldID() {
			return ErrReplaced
		}
		if !independent {
			if err := m.rules().checkMerges(&request{view: fork.state}, latest.record); err != nil {
				return err
			}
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
	saved, _, err := m.save(ctx, fork, Request{Change: rememberFailure(remove), Conflict: Merge, Response: response})
	switch {
	case independent && errors.Is(err, ErrGone): // after a rotation, a message is left for the new cookie
		return false, nil
	case err != nil:
		return false, fmt.Errorf("popping a session value: %w", err)
	}
	before := fork.state
	v := verdict{behind: independent, wrote: found && !independent}
	v.edit.changes = changes{name: {kind: deleteValue}}
	v.Next = before.snapshot().Position
	v.note(saved.Value.Changed, saved.Value.Changed)
	fork.advance(saved, v)
	fork.edit = before.edit
	fork.changes = before.changes.filter(func(other string) bool { return other != name })
	s.join(fork, before)
	return found, nil
}
