// Package logouts performs each kind of logout, for the tests of what must not undo one.
package logouts

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/proto"
)

// Kind is a way to end a login.
type Kind struct {
	Name string
	end  func(context.Context, *sessiondb.Manager, *sessiondb.Session) error
}

// Everyone logs out all sessions of the tenant.
var Everyone = Kind{"everyone", func(ctx context.Context, m *sessiondb.Manager, _ *sessiondb.Session) error {
	return errorOf(logoutall.Of(m.Scope).LogoutAll(ctx))
}}

// OfOneUser returns the kinds that leave other users alone.
func OfOneUser() []Kind {
	return []Kind{
		{"deletion", func(ctx context.Context, m *sessiondb.Manager, s *sessiondb.Session) error {
			return errorOf(m.Delete(ctx, s.ID()))
		}},
		{"eviction", func(ctx context.Context, m *sessiondb.Manager, s *sessiondb.Session) error {
			settings := sessiondb.Settings(*m.Settings)
			defer m.ForTenant(proto.TenantName(m.Tenant), settings)
			settings.MaxSessions = 1
			return errorOf(m.ForTenant(proto.TenantName(m.Tenant), settings).Create(ctx,
				sessiondb.Draft{User: s.User()}))
		}},
		{"logout in place", func(ctx context.Context, m *sessiondb.Manager, s *sessiondb.Session) error {
			return errorOf(m.SetUser(ctx, s, sessiondb.Login{Unbind: true}))
		}},
		{"another user in place", func(ctx context.Context, m *sessiondb.Manager, s *sessiondb.Session) error {
			return errorOf(m.SetUser(ctx, s, sessiondb.Login{User: rand.Text(), KeepSecret: true}))
		}},
		{"another user", func(ctx context.Context, m *sessiondb.Manager, s *sessiondb.Session) error {
			return errorOf(m.Rotate(ctx, s, sessiondb.Login{User: rand.Text()}))
		}},
		{"rotation", func(ctx context.Context, m *sessiondb.Manager, s *sessiondb.Session) error {
			return errorOf(m.Rotate(ctx, s, sessiondb.Login{}))
		}},
		{"revocation", func(ctx context.Context, m *sessiondb.Manager, s *sessiondb.Session) error {
			return errorOf(users.Of(m.Scope).LogoutUser(ctx, s.User()))
		}},
		{"other devices", func(ctx context.Context, m *sessiondb.Manager, s *sessiondb.Session) error {
			own, err := m.Create(ctx, sessiondb.Draft{User: s.User()})
			if err != nil {
				return err
			}
			return errorOf(m.Rotate(ctx, own, sessiondb.Login{User: s.User(), LogoutOthers: true}))
		}},
	}
}

// All returns all kinds.
func All() []Kind { return append(OfOneUser(), Everyone) }

func errorOf[T any](_ T, err error) error { return err }

// Login is a session of a user.
type Login struct {
	ID, User string
	session  *sessiondb.Session
}

// LogIn logs a user in. If user is empty, it is a new one.
func LogIn(t testing.TB, m *sessiondb.Manager, user string) Login {
	t.Helper()
	if user == "" {
		user = rand.Text()
	}
	s, err := m.Create(t.Context(), sessiondb.Draft{User: user, Idle: 24 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	return Login{s.ID(), user, s}
}

// End ends a login.
func (k Kind) End(t testing.TB, m *sessiondb.Manager, l Login) {
	t.Helper()
	if err := k.end(t.Context(), m, l.session); err != nil {
		t.Fatalf("%s: %v", k.Name, err)
	}
}

// Check returns an error unless the login's ID gives its user exactly if want is set.
func (l Login) Check(m *sessiondb.Manager, want bool) error {
	s, err := m.Load(context.Background(), l.ID, sessiondb.LoadOptions{Passive: true})
	if err != nil && !errors.Is(err, rules.ErrNotFound) {
		return err
	}
	if got := err == nil && s.User() == l.User; got != want {
		return fmt.Errorf("logged in = %v, want %v", got, want)
	}
	return nil
}
