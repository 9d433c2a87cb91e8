package sessiondb

import (
	"errors"
	"testing"
	"time"

	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
)

// TestTenantIsolation tries to access one tenant's session as another tenant, on nodes with and without it in their
// cache.
func TestTenantIsolation(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = time.Hour }, func(t *testing.T, n *nodes) {
		owners, others := make([]*Manager, len(n.all)), make([]*Manager, len(n.all))
		for i, m := range n.all {
			owners[i], others[i] = m.ForTenant("a", Settings{Idle: time.Minute}), m.ForTenant("b", Settings{})
		}
		s, err := owners[0].Create(t.Context(),
			Draft{User: "ann", Attributes: map[string]Value{"k": JSON([]byte("1"))}})
		if err != nil {
			t.Fatal(err)
		}
		if s.Idle() != time.Minute {
			t.Errorf("Idle() = %s, want the tenant's 1m", s.Idle())
		}
		lease, err := owners[0].Acquire(t.Context(), s.ID(), locks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range append(others, n.all...) {
			if _, err := m.Load(t.Context(), s.ID(), LoadOptions{}); !errors.Is(err, rules.ErrNotFound) {
				t.Errorf("tenant %s: Load() = %v, want ErrNotFound", m.Tenant, err)
			}
			if _, err := m.Delete(t.Context(), s.ID()); err != nil {
				t.Errorf("tenant %s: Delete() = %v, want nil", m.Tenant, err)
			}
			err := m.Locker().Release(t.Context(), s.ID(), lease.Session.Lease().Token)
			if !errors.Is(err, rules.ErrNotFound) {
				t.Errorf("tenant %s: Release() = %v, want ErrNotFound", m.Tenant, err)
			}
			if devices, err := users.Of(m.Scope).Devices(t.Context(), "ann"); err != nil || len(devices) != 0 {
				t.Errorf("tenant %s: Devices() = %v, %v; want none", m.Tenant, devices, err)
			}
			if _, err := users.Of(m.Scope).LogoutUser(t.Context(), "ann"); err != nil {
				t.Errorf("tenant %s: LogoutUser() = %v, want nil", m.Tenant, err)
			}
		}
		lease.Session.Set("k", JSON([]byte("2")))
		if err := owners[0].Commit(t.Context(), lease.Session, Request{Release: true}); err != nil {
			t.Errorf("Commit() by the owning tenant = %v, want nil", err)
		}
		if _, err := owners[1].Load(t.Context(), s.ID(), LoadOptions{}); err != nil {
			t.Errorf("Load() by the owning tenant = %v, want nil", err)
		}
	})
}

// Two nodes contend for a session of a sticky tenant while the default tenant is not sticky. The handoff must use the
// settings of the session's tenant.
func TestLeaseHandOffUsesTenantSettings(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		first, second := n.all[0].ForTenant("a", Settings{Sticky: true}),
			n.all[1].ForTenant("a", Settings{Sticky: true})
		s, err := first.Create(t.Context(), Draft{})
		if err != nil {
			t.Fatal(err)
		}
		for i, m := range []*Manager{first, second} {
			lease, err := m.Acquire(t.Context(), s.ID(), locks.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if route := lease.Session.Route(); route != m.Records.Node {
				t.Errorf("request %d: Route() = %s, want %s", i, route, m.Records.Node)
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestIndependentMatchesNamesPrefixesAndDefaults(t *testing.T) {
	express, flask := rules.Libraries{Framework: "express"}, rules.Libraries{Framework: "flask"}
	passport := rules.Libraries{Framework: "express", Others: []string{"passport"}}
	for _, c := range []struct {
		patterns []string
		name     string
		used     rules.Libraries
		want     bool
	}{
		{nil, "flash", express, false},
		{[]string{"hint"}, "hint.1", express, false},
		{[]string{"hint.*"}, "hint.1", express, true},
		{[]string{"hint.*"}, "flash", express, false},
		{[]string{"hint.*", "default"}, "flash", express, true},
		{[]string{"default"}, "flash", flask, false},
		{[]string{"default"}, "messages", flask, false},
		{[]string{"default"}, "messages", express, false},
		{[]string{"default"}, "messages", passport, true},
		{[]string{"default"}, "lastActivity", flask, true},
		{[]string{"messages"}, "messages", flask, true},
	} {
		patterns, err := parseIndependent(c.patterns)
		if got := (&rules.Settings{Independent: patterns}).IsIndependent(c.name, c.used); err != nil || got != c.want {
			t.Errorf("%+v: got %t and the error %v", c, got, err)
		}
	}
	for _, pattern := range []string{"", "*", "a*b", " a"} {
		if _, err := parseIndependent([]string{pattern}); err == nil {
			t.Errorf("got no error for the pattern %q", pattern)
		}
	}
}
