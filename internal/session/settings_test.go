package session

import (
	"errors"
	"testing"
	"time"
)

// TestTenantIsolation tries to use the session of one tenant as another tenant. It does so on a node that has the
// session in memory, and on a node that does not.
func TestTenantIsolation(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = time.Hour }, func(t *testing.T, n *nodes) {
		owners, strangers := make([]*Manager, len(n.all)), make([]*Manager, len(n.all))
		for i, m := range n.all {
			owners[i], strangers[i] = m.Tenant("a", Settings{Idle: time.Minute}), m.Tenant("b", Settings{})
		}
		s, err := owners[0].Create(t.Context(), Draft{User: "ann", Attributes: map[string]Value{"k": JSON([]byte("1"))}})
		if err != nil {
			t.Fatal(err)
		}
		if s.Idle() != time.Minute {
			t.Errorf("the idle timeout is %s, not the tenant's", s.Idle())
		}
		lease, err := owners[0].Locker().Acquire(t.Context(), s.ID(), LeaseOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range append(strangers, n.all...) {
			if _, err := m.Load(t.Context(), s.ID(), LoadOptions{}); !errors.Is(err, ErrNotFound) {
				t.Errorf("%s loads it: %v", m.tenant, err)
			}
			if _, err := m.Delete(t.Context(), s.ID()); err != nil {
				t.Errorf("%s: deleting a session that it does not have: %v", m.tenant, err)
			}
			if err := m.Locker().Release(t.Context(), s.ID(), lease.token); !errors.Is(err, ErrNotFound) {
				t.Errorf("%s releases its lease: %v", m.tenant, err)
			}
			if devices, err := m.Users().Devices(t.Context(), "ann"); err != nil || len(devices) != 0 {
				t.Errorf("%s sees the sessions %v of a user, %v", m.tenant, devices, err)
			}
			if _, err := m.Users().RevokeAll(t.Context(), "ann"); err != nil {
				t.Errorf("%s: revoking the sessions of a user that it does not have: %v", m.tenant, err)
			}
		}
		lease.Session().Set("k", JSON([]byte("2")))
		if err := owners[0].Commit(t.Context(), lease.Session(), CommitOptions{Release: true}); err != nil {
			t.Errorf("the tenant of the session cannot save it any more: %v", err)
		}
		if _, err := owners[1].Load(t.Context(), s.ID(), LoadOptions{}); err != nil {
			t.Errorf("the tenant of the session does not find it any more: %v", err)
		}
	})
}

// Two nodes want to lock one session. The tenant of the session is sticky, but the default tenant is not. The setting of the
// session's own tenant must apply.
func TestLeaseHandOffUsesTenantSettings(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		first, second := n.all[0].Tenant("a", Settings{Sticky: true}), n.all[1].Tenant("a", Settings{Sticky: true})
		s, err := first.Create(t.Context(), Draft{})
		if err != nil {
			t.Fatal(err)
		}
		for i, m := range []*Manager{first, second} {
			lease, err := m.Locker().Acquire(t.Context(), s.ID(), LeaseOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if route := lease.Session().Route(); route != m.records.Node {
				t.Errorf("the session of request %d goes to %s", i, route)
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}
