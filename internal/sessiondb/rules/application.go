package rules

import (
	"cmp"
	"fmt"
	"unicode/utf8"

	"klatch/proto"
)

const (
	defaultApplication  = "default"
	maxApplicationBytes = 256
)

// Application is the caller of a sessiondb.Manager. A shop and a wiki on one cluster may each have a user named admin.
// So an application sees only its own sessions, and revokes none of another's. The zero value sees and revokes all.
type Application struct {
	name    string
	unnamed bool // it also sees the sessions that have no application
	tokens  bool // it sees remember tokens in place of sessions; see package remember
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

func (a Application) Sees(s *proto.Session) bool {
	return a.covers(s.Application.String(), s.IsToken())
}

func (a Application) lists(s proto.UserSession) bool { return a.covers(s.Application, s.IsToken) }

// Tokens returns the application that sees its remember tokens in place of its sessions.
func (a Application) Tokens() Application {
	a.tokens = true
	return a
}

// OrNamed returns the application with the given name, unless it already has one.
func (a Application) OrNamed(name string) Application {
	a.name = cmp.Or(a.name, name)
	return a
}
