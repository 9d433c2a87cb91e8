package sessiondb

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func TestDeleteWithFailsIfSuccessorLookupFails(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		login := n.create(0, nil)
		logout := n.load(1, login.ID())
		if _, err := n.all[0].Rotate(t.Context(), login, Login{}); err != nil {
			t.Fatal(err)
		}
		n.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		early := rules.DeleteOptions{Proof: logout.Proof()}
		if _, err := n.all[1].DeleteWith(t.Context(), logout.ID(), early); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("DeleteWith() = %v, want ErrUnavailable", err)
		}
		n.store.Inject(fake.Get, nil)
	})
}

func TestDeleteIsNotStarved(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		stolen := n.create(0, nil)
		var overtake fake.Fault
		overtake = func(op *fake.Op) error {
			n.store.Inject(fake.Put, nil)
			defer n.store.Inject(fake.Put, overtake)
			stolen.Add("n", 1)
			if err := n.all[0].Commit(t.Context(), stolen, Request{}); err != nil {
				t.Error(err)
			}
			return op.Apply()
		}
		n.store.Inject(fake.Put, overtake)
		if _, err := n.all[1].Delete(t.Context(), stolen.ID()); err != nil {
			t.Errorf("Delete() = %v, want nil", err)
		}
		n.expectGone(0, stolen.ID())
	})
}

func TestRepeatedLoginEvictsBeforeItUnlocks(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions = 1 }, func(t *testing.T, n *nodes) {
		m, first := n.all[0], n.create(0, nil)
		second := n.load(0, first.ID())
		second.Authenticate(first.Token().Secret)
		token, _, err := m.AcquireForClient(t.Context(), first.ID(), locks.Options{})
		n.succeed(nil, err)
		login := Login{User: "ann", Request: Request{Lease: token}}
		n.succeed(m.Rotate(t.Context(), first, login))
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if written, _ := proto.DecodeSession(op.Value); op.Key.ID == first.ID() && written.End == nil {
				t.Error("the session was unlocked before its eviction")
			}
			return op.Apply()
		})
		n.succeed(m.Rotate(t.Context(), second, login))
		n.expectGone(0, first.ID())
	})
}

func TestLogoutUserIsNotStarved(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		stolen := n.create(0, nil)
		n.succeed(n.all[0].Rotate(t.Context(), stolen, Login{User: "ann"}))
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if op.Key.Kind == proto.KindUser {
				n.succeed(n.all[0].Rotate(t.Context(), stolen, Login{}))
			}
			return op.Apply()
		})
		n.succeed(users.Of(n.all[1].Scope).LogoutUser(t.Context(), "ann"))
		n.expectGone(0, stolen.ID())
	})
}

func TestLogoutsThatKeepTheSessionPassQuotaAndSizeLimit(t *testing.T) {
	for _, login := range []Login{{LogoutOthers: true}, {Unbind: true}} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			m := n.all[0]
			m.Records.Quotas = quota.New(quota.Options{Store: n.store, Problems: health.New(zap.NewNop())})
			defer m.Records.Quotas.Close()
			anonymous := n.create(0, nil)
			s := n.create(0, nil)
			n.succeed(m.Rotate(t.Context(), s, Login{User: "ann"}))

			m.Records.Quotas.SetLimits(m.Tenant, m.Tenant, quota.Limits{Sessions: 1})
			if _, err := m.Rotate(t.Context(), anonymous, login); !errors.Is(err, store.ErrOverQuota) {
				t.Errorf("Rotate() without a user to log out = %v, want ErrOverQuota", err)
			}
			m.Settings.MaxBytes = 1
			n.succeed(m.Rotate(t.Context(), s, login))
		})
	}
}

func TestLogoutsThatKeepTheSessionCannotFillTheStore(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m := n.all[0]
		m.Records.Quotas = quota.New(quota.Options{Store: n.store, Problems: health.New(zap.NewNop())})
		defer m.Records.Quotas.Close()
		const size = 1000
		s := n.create(0, map[string]string{"cart": strings.Repeat("x", size)})
		n.succeed(m.Rotate(t.Context(), s, Login{User: "ann"}))
		m.Records.Quotas.SetLimits(m.Tenant, m.Tenant, quota.Limits{Sessions: 1})

		old := m.Key(s.ID())
		n.succeed(m.Rotate(t.Context(), s, Login{LogoutOthers: true}))
		if left, err := n.store.Get(t.Context(), old); err != nil || len(left.Value) >= size {
			t.Errorf("the old ID keeps %d bytes, %v, want none of the session's values", len(left.Value), err)
		}
		_, err := m.Rotate(t.Context(), s, Login{User: "bob", LogoutOthers: true})
		if !errors.Is(err, store.ErrOverQuota) {
			t.Errorf("Rotate() to another user = %v, want ErrOverQuota", err)
		}
	})
}

func TestDeleteDoesNotShareAReadThatIsShed(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.store.Inject(fake.Get, func(op *fake.Op) error {
			time.Sleep(time.Second)
			if monitor.LaneOf(op.Context) == monitor.DefaultLane {
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		go func() { _, _ = n.all[1].Load(t.Context(), id, LoadOptions{}) }()
		synctest.Wait()
		n.succeed(n.all[1].Delete(t.Context(), id))
	})
}
