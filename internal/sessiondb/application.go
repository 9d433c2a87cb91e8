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

// fetchFor is like fetch, but returns ErrNotFound for a record that the application does not see. The IDs that replace
// an ID belong to the same application, so only the start of a chain needs this check.
func (t *sessionTable) fetchFor(
	ctx context.Context, a rules.Application, key proto.Key, want record.Want,
) (*storedRevision, error) {
	entry, err := t.fetch(ctx, key, want)
	if err == nil && !a.Sees(entry.Value.Session) {
		return nil, rules.ErrNotFound
	}
	return entry, err
}

// readChain is like [sessionTable.readChain] for an ID of the manager's application.
func (m *Manager) readChain(ctx context.Context, id string, level Level) (rules.Fetched, error) {
	read, err := m.sessions.readChain(ctx, m.key(id), level)
	if err == nil && !m.application.Sees(read.Chain[0].Value.Session) {
		return rules.Fetched{}, rules.ErrNotFound
	}
	return read, err
}
