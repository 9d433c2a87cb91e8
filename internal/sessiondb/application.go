package sessiondb

import (
	"context"
	"fmt"
	"unicode/utf8"

	"klatch/internal/record"
	"klatch/proto"
)

const (
	defaultApplication  = "default"
	maxApplicationBytes = 256
)

// Application is the caller of a [Manager]. A shop and a wiki on one cluster may each have a user named admin. So an
// application sees only its own sessions, and revokes none of another's. The zero value sees and revokes all.
type Application struct {
	name    string
	unnamed bool // it also sees the sessions that have no application
	tokens  bool // it sees remember tokens in place of sessions; see remember.go
}

// NewApplication returns the application with the given name, or ErrInvalid.
func NewApplication(name string) (Application, error) {
	if name == "" || len(name) > maxApplicationBytes || !utf8.ValidString(name) {
		return Application{}, fmt.Errorf("%w: an application's name is 1 to %d bytes of UTF-8",
			ErrInvalid, maxApplicationBytes)
	}
	return Application{name: name, unnamed: name == defaultApplication}, nil
}

// Default returns the application named "default", which also has the sessions for which nobody has named one.
func Default() Application { return Application{name: defaultApplication, unnamed: true} }

// WithUnnamed returns the application with the sessions that have none. That is safe only if another application's
// cookie cannot name such a session, as when the secret is a hash of the cookie and the application's name.
func (a Application) WithUnnamed() Application {
	a.unnamed = true
	return a
}

// Name returns the application's name, which is empty for the zero value.
func (a Application) Name() string { return a.name }

// covers reports whether the application sees a record with the given fields.
func (a Application) covers(application string, isToken bool) bool {
	own := a.name == "" || application == a.name || (application == "" && a.unnamed)
	return own && isToken == a.tokens
}

func (a Application) sees(s *proto.Session) bool {
	return a.covers(s.Application.String(), s.IsToken())
}

func (a Application) lists(s proto.UserSession) bool { return a.covers(s.Application, s.IsToken) }

// For returns a manager that acts for an application. It is cheap enough to call for each request.
func (m *Manager) For(a Application) *Manager {
	if a == m.application {
		return m
	}
	other := *m
	other.application = a
	return &other
}

// Application returns the argument of [Manager.For].
func (m *Manager) Application() Application { return m.application }

// fetchFor is like fetch, but returns ErrNotFound for a record that the application does not see. The IDs that replace
// an ID belong to the same application, so only the start of a chain needs this check.
func (t *sessionTable) fetchFor(
	ctx context.Context, a Application, key proto.Key, want record.Want,
) (*storedRevision, error) {
	entry, err := t.fetch(ctx, key, want)
	if err == nil && !a.sees(entry.Value.Session) {
		return nil, ErrNotFound
	}
	return entry, err
}

// readChain is like [sessionTable.readChain] for an ID of the manager's application.
func (m *Manager) readChain(ctx context.Context, id string, level Level) (fetched, error) {
	read, err := m.sessions.readChain(ctx, m.key(id), level)
	if err == nil && !m.application.sees(read.chain[0].Value.Session) {
		return fetched{}, ErrNotFound
	}
	return read, err
}
