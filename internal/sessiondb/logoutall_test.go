package sessiondb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/listeners"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/scanner"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// withoutSweep is like onVirtualTime, but the first node cannot list the store, so only its one write has an effect.
func withoutSweep(t *testing.T, test func(t *testing.T, n *nodes)) {
	t.Helper()
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		n.all[0].Records.Store = struct{ store.Store }{n.store}
		test(t, n)
	})
}

func TestLogoutAllIsOneWriteWhateverTheClocks(t *testing.T) {
	for _, skew := range []time.Duration{0, -time.Hour, time.Hour} {
		withoutSweep(t, func(t *testing.T, n *nodes) {
			n.all[0].Records.Clock = proto.NewClock(func() time.Time { return time.Now().Add(skew) })
			shop := n.all[1].ForTenant("shop", Settings{})
			bystander, err := shop.Create(t.Context(), Draft{})
			n.succeed(nil, err)
			before := n.create(1, nil)
			for range 2 {
				const anyWrite = fake.Put | fake.Transact | fake.Delete
				writes := n.store.Calls(anyWrite)
				n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
				if got := n.store.Calls(anyWrite) - writes; got != 1 {
					t.Errorf("LogoutAll() took %d writes, want 1", got)
				}
				after := n.create(1, nil)
				n.expectListed(2, after.ID())
				n.expectGone(1, before.ID())
				before = n.load(2, after.ID())
			}
			_, err = shop.Load(t.Context(), bystander.ID(), LoadOptions{})
			n.succeed(nil, err)
		})
	}
}

// expectListed checks that both kinds of listing have only the given session.
func (n *nodes) expectListed(node int, id string) {
	n.t.Helper()
	page, err := browse.Of(n.all[node].Scope).Page(n.t.Context(), browse.Filter{}, pager.Paging{})
	if err != nil || len(page.Items) != 1 || page.Items[0].ID != id {
		n.t.Errorf("Browse() = %v, %v, want only %s", page.Items, err, id)
	}
	n.succeed(nil, list(n.t.Context(), n.all[node], func(s *Session) error {
		if s.ID() != id {
			return fmt.Errorf("got the session %s, want only %s", s, id)
		}
		return nil
	}))
}

func TestLogoutAllEndsWhatAPartitionedNodeMakesOfASession(t *testing.T) {
	for _, login := range []Login{{}, {User: "ann"}, {Unnamed: true}, {User: "ann", LogoutOthers: true}} {
		withoutSweep(t, func(t *testing.T, n *nodes) {
			s := n.create(2, map[string]string{"role": "admin"})
			n.apart.Store(true)
			n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
			n.succeed(n.all[2].Rotate(t.Context(), s, login))
			n.expectGone(1, s.ID())
			n.load(2, n.create(0, nil).ID()) // its stale epoch ends no later session
		})
	}
}

func TestNodeOutOfSyncReadsTheEpochOnceASecond(t *testing.T) {
	withoutSweep(t, func(t *testing.T, n *nodes) {
		n.all[2].Records.InSync = func(time.Time) bool { return false }
		n.apart.Store(true)
		id := n.create(2, nil).ID()
		before := n.store.Calls(fake.Get)
		const seconds, loads = 5, 500
		for range loads {
			time.Sleep(seconds * time.Second / loads)
			n.load(2, id)
		}
		if got := n.store.Calls(fake.Get) - before; got > loads+seconds {
			t.Errorf("%d loads took %d reads, want at most %d", loads, got, loads+seconds)
		}
		n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
		time.Sleep(3 * time.Second)
		n.expectGone(2, id)
	})
}

func TestFailedShardOfTheEpochFailsNoSessionUnlessItMayHaveChanged(t *testing.T) {
	withoutSweep(t, func(t *testing.T, n *nodes) {
		id := n.create(1, nil).ID()
		down := func(op *fake.Op) error {
			if op.Key.Kind == proto.KindEpoch {
				return fmt.Errorf("%w: %w", store.ErrUnavailable, store.ErrPartial)
			}
			return op.Apply()
		}
		n.store.Inject(fake.Get, down)
		time.Sleep(time.Minute)
		n.load(1, id)
		n.create(1, nil)
		n.all[1].Records.RaiseBarrier()
		if _, err := n.all[1].Load(t.Context(), id, LoadOptions{}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Load() after a staleness barrier = %v, want ErrUnavailable", err)
		}

		n.store.Inject(fake.Get, nil)
		time.Sleep(time.Second)
		n.load(1, id)
		n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
		n.store.Inject(fake.Get, down)
		if _, err := n.all[1].Load(t.Context(), id, LoadOptions{}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Load() after the invalidation = %v, want ErrUnavailable", err)
		}
	})
}

func TestCorruptEpochBringsNoSessionBack(t *testing.T) {
	withoutSweep(t, func(t *testing.T, n *nodes) {
		id := n.create(1, nil).ID()
		n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
		key := proto.TenantEpochKey(proto.DefaultTenant)
		_, err := n.store.Put(t.Context(), key, []byte("garbage"), store.PutOptions{TTL: store.Forever})
		n.succeed(nil, err)
		n.expectGone(1, id)
		later := n.load(2, n.create(1, nil).ID())
		n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
		n.expectGone(2, later.ID())
	})
}

func TestLogoutAllEndsWatchesAtOnce(t *testing.T) {
	for node := range 2 {
		withoutSweep(t, func(t *testing.T, n *nodes) {
			s := n.create(node, nil)
			began := time.Now()
			time.AfterFunc(time.Second, func() { n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context())) })
			err := n.all[node].InFlight.Watch(t.Context(), s.Stored().Value.Key, s.Record(), false)
			if took := time.Since(began); !errors.Is(err, rules.ErrGone) || took != time.Second {
				t.Errorf("Watch() on node %d = %v after %s, want ErrGone after 1s", node, err, took)
			}
		})
	}
}

func TestLogoutAllNotifiesListenersAndLeavesNoRecords(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const sessions = 20
		for i := range sessions {
			s, err := n.all[1].Start(Draft{User: fmt.Sprint(i % 3), Idle: rules.Never})
			n.succeed(nil, errors.Join(err, s.SetListener("app"), n.all[1].Commit(t.Context(), s, Request{})))
		}
		n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
		synctest.Wait()
		claims, _, err := listeners.Of(n.all[2].Scope).Claim(t.Context(), "app", listeners.ClaimOptions{})
		if err != nil || len(claims) != sessions {
			t.Errorf("Claim() = %d sessions, %v, want %d", len(claims), err, sessions)
		}
		for _, c := range claims {
			n.succeed(nil, listeners.Of(n.all[2].Scope).Acknowledge(t.Context(), "app", c.Receipt))
		}
		time.Sleep(time.Hour)
		if got := n.count(proto.KindSession) + n.count(proto.KindUser); got != 0 {
			t.Errorf("%d records are left, want none", got)
		}
	})
}

func TestLogoutAllSweepsHoweverLongItTakes(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const delay = 8 * time.Second
		for range table.BulkWorkers * (scanner.Timeout + time.Minute) / delay {
			s, err := n.all[1].Start(Draft{Idle: rules.Never})
			n.succeed(nil, errors.Join(err, n.all[1].Commit(t.Context(), s, Request{})))
		}
		n.store.Inject(fake.Put, fake.Delay(delay))
		n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
		time.Sleep(time.Hour)
		if got := n.count(proto.KindSession); got != 0 {
			t.Errorf("%d sessions are left, want none", got)
		}
	})
}

// resumeSweeps runs ResumeSweeps on all nodes until stop is called.
func (n *nodes) resumeSweeps(tenants ...string) (stop func()) {
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	for _, m := range n.all {
		running.Go(func() {
			logoutall.Of(m.Scope).ResumeSweeps(ctx, slices.Values(tenants), clock.Rounds{},
				func(err error) { n.t.Error(err) })
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func TestOneNodeSweepsAnIdleTenantOnce(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		tenants := []string{proto.DefaultTenant}
		for i := range 100 {
			tenants = append(tenants, fmt.Sprint("t", i))
		}
		_, err := n.all[0].Create(t.Context(), Draft{Idle: rules.Never})
		n.succeed(nil, err)
		_, err = n.all[0].Sessions.Epochs.Advance(t.Context(), proto.DefaultTenant) // a logout without its sweep
		n.succeed(nil, err)
		n.store.Inject(fake.List, fake.Delay(2*time.Minute))
		defer n.resumeSweeps(tenants...)()
		time.Sleep(10 * time.Minute)
		const allButList = ^fake.List
		before := n.store.Calls(allButList)
		time.Sleep(time.Minute)
		if got, want := int(n.store.Calls(allButList)-before), 70*len(n.all); got > want {
			t.Errorf("got %d store operations in an idle minute, want at most %d", got, want)
		}
		if got := n.store.Calls(fake.List); got != 2 {
			t.Errorf("got %d listings, want one of the sessions and one of the users", got)
		}
		if got := n.count(proto.KindSession); got != 0 {
			t.Errorf("%d sessions are left, want none", got)
		}
	})
}

func TestLogoutAllSweepsAgainAfterAFailedWrite(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		defer n.resumeSweeps(proto.DefaultTenant)()
		_, err := n.all[0].Create(t.Context(), Draft{Idle: rules.Never})
		n.succeed(nil, err)
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if op.Key.Kind == proto.KindSession {
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
		time.Sleep(time.Minute)
		n.store.Inject(fake.Put, nil)
		time.Sleep(2 * time.Minute)
		if got := n.count(proto.KindSession); got != 0 {
			t.Errorf("%d sessions are left, want none", got)
		}
	})
}

func TestLogoutAllSweepsAfterAnOutage(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		defer n.resumeSweeps(proto.DefaultTenant)()
		s, err := n.all[1].Start(Draft{Idle: rules.Never})
		n.succeed(nil, errors.Join(err, n.all[1].Commit(t.Context(), s, Request{})))
		n.store.Inject(fake.List, fake.Fail(store.ErrUnavailable))
		n.succeed(logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()))
		time.Sleep(10 * time.Minute)
		n.store.Inject(fake.List, nil)
		time.Sleep(time.Hour)
		if got := n.count(proto.KindSession); got != 0 {
			t.Errorf("%d sessions are left, want none", got)
		}
	})
}

func TestLogoutAllDeletesSessionsInAFullStore(t *testing.T) {
	for _, want := range []error{nil, store.ErrNoSpace} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			id := n.create(1, nil).ID()
			n.store.Inject(fake.Put, func(op *fake.Op) error {
				if want == nil && n.store.Calls(fake.Delete) > 0 { // the deletes have made room
					return op.Apply()
				}
				return store.ErrNoSpace
			})
			if _, err := logoutall.Of(n.all[0].Scope).LogoutAll(t.Context()); !errors.Is(err, want) {
				t.Errorf("LogoutAll() = %v, want %v", err, want)
			}
			n.expectGone(1, id)
		})
	}
}
