package sessiondb

import (
	"context"
	"errors"
	"fmt"

	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
)

// Pop removes the named value and commits the removal, unless accept returns an error for it. accept is called once per
// attempt. Pop saves none of the view's other changes, and keeps its lease.
//
// The value is the latest one, so the view then shows the latest revision too. If something that the request has read
// has changed in that revision, Pop returns a ConflictError. Neither applies to an independent attribute.
func (m *Manager) Pop(
	ctx context.Context, s *Session, name string, response rules.Response, accept func(Value) error,
) (found bool, err error) {
	defer s.Read(name) // last, so that a request that loses the value to another has no conflict
	fork := s.fork()
	value, visible := fork.Peek(name)
	switch {
	case !visible:
		return false, nil
	case fork.view.IsNew(), fork.view.Overwrites(name): // no other request can see the value
		if err := accept(value); err != nil {
			return false, err
		}
		s.Delete(name)
		return true, nil
	}
	independent := m.Settings.IsIndependent(name, rules.Libraries{Framework: response.Framework})
	if independent {
		response = rules.Response{} // losing a message is no conflict
	}
	remove := func(latest *Session) error {
		if latest.UnderOldID() {
			return rules.ErrReplaced
		}
		if !independent {
			if err := m.Rules().CheckMerges(fork.view, response, latest.view.Record); err != nil {
				return err
			}
		}
		var v Value
		v, found = fork.view.PeekIn(latest.view.Record, name)
		if !found {
			return nil
		}
		latest.Delete(name)
		return accept(v)
	}
	req := Request{Change: Change(rememberFailure(remove)), Conflict: rules.Merge, Response: response}
	saved, _, err := m.save(ctx, fork, req)
	switch {
	case independent && errors.Is(err, rules.ErrGone): // after a rotation, a message is left for the new cookie
		return false, nil
	case err != nil:
		return false, fmt.Errorf("popping a session value: %w", err)
	}
	before := fork.view
	fork.view.AdvancePop(table.ForRules(saved), name, found, independent)
	s.join(fork, before)
	return found, nil
}
