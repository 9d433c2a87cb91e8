package sessiondb

import (
	"context"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// For returns a manager that acts for an application. It is cheap enough to call for each request.
func (m *Manager) For(a rules.Application) *Manager {
	if a == m.application {
		return m
	}
	other := *m
	other.application = a
	return &other
}

// Application returns the argument of [Manager.For].
func (m *Manager) Application() rules.Application { return m.application }

// fetchFor is like fetch for a request, but returns ErrNotFound for a record that the application does not see. The IDs
// that replace an ID belong to the same application, so only the start of a chain needs this check.
//
// It follows forwards; see rules/forward.go. origin is the ID of the session that the request has read before, if any.
func (t *sessionTable) fetchFor(
	ctx context.Context, a rules.Application, key proto.Key, origin string, want record.Want,
) (*storedRevision, error) {
	entry, err := t.fetch(ctx, key, want)
	switch {
	case err != nil:
		return nil, err
	case !a.Sees(entry.Value.Session):
		return nil, rules.ErrNotFound
	case !entry.Value.Forwards(origin):
		return entry, nil
	}
	target, err := t.fetchFor(ctx, a, entry.Value.SuccessorKey(), origin, want)
	if err != nil {
		return nil, err
	}
	if p, due := t.rules().KeepForward(forRules(entry), target.Value); due {
		t.touches.writers.try(touchTimeout, func(ctx context.Context) {
			_, _ = t.commit(ctx, Latest, p, false) // on failure, the next request tries again
		})
	}
	return target, nil
}

// readChain is like [sessionTable.readChain] for an ID of the manager's application. origin is as for fetchFor.
func (m *Manager) readChain(ctx context.Context, id, origin string, level Level) (rules.Fetched, error) {
	entry, err := m.sessions.fetchFor(ctx, m.application, m.key(id), origin, m.sessions.want(level))
	if err != nil {
		return rules.Fetched{}, err
	}
	return m.sessions.chainFrom(ctx, entry, level)
}
