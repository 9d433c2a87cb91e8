package sessiondb

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store/memory"
)

func TestStatsCountLiveSessionsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := record.New(record.Options{
			Store: memory.New(memory.Options{}), Publisher: fake.Publisher{}, Node: "n1", Writer: 1,
		})
		m, err := New(Options{Records: engine})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		var made []*Session
		for range 4 {
			s, err := m.Create(t.Context(), Draft{Attributes: map[string]Value{"x": Bytes(nil)}, Idle: time.Hour})
			if err != nil {
				t.Fatal(err)
			}
			made = append(made, s)
		}
		expect := func(what string, alive int) {
			t.Helper()
			if s := m.Stats(); s.Alive != alive || s.Created != 4 {
				t.Errorf("%s: %d of %d sessions are alive, want %d of 4", what, s.Alive, s.Created, alive)
			}
		}
		expect("at first", 4)
		if _, err := m.Delete(t.Context(), made[0].ID()); err != nil {
			t.Fatal(err)
		}
		expect("after a logout", 3)
		m.Records.Apply(proto.Sender{Node: "n2", Incarnation: 2},
			proto.Invalidate{Key: m.Key(made[1].ID()), Version: made[1].Version() + 1})
		expect("after a write of another node", 2)
		made[2].Set("x", Bytes([]byte("y")))
		if err := m.Commit(t.Context(), made[2], Request{}); err != nil {
			t.Fatal(err)
		}
		expect("after a write of this node", 2)
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		expect("after expiry", 0)
	})
}

func TestStatsReportLockWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := record.New(record.Options{
			Store: memory.New(memory.Options{}), Publisher: fake.Publisher{}, Node: "n1", Writer: 1,
		})
		m, err := New(Options{Records: engine})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		s, err := m.Create(t.Context(), Draft{Attributes: map[string]Value{"x": Bytes(nil)}})
		if err != nil {
			t.Fatal(err)
		}
		first, err := m.Acquire(t.Context(), s.ID(), locks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if waited := m.Stats().WaitedInQueue; waited.Count != 0 {
			t.Errorf("got %d waits for an unlocked session, want 0", waited.Count)
		}
		_, err = m.Acquire(t.Context(), s.ID(), locks.Options{Wait: 2 * time.Second})
		if !errors.Is(err, rules.ErrLocked) {
			t.Fatal(err)
		}
		if err := first.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		token, _, err := m.AcquireForClient(t.Context(), s.ID(), locks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = m.Acquire(t.Context(), s.ID(), locks.Options{Wait: 3 * time.Second})
		if !errors.Is(err, rules.ErrLocked) {
			t.Fatal(err)
		}
		if err := m.Locker().Release(t.Context(), s.ID(), token); err != nil {
			t.Fatal(err)
		}
		if s := m.Stats(); s.WaitedInQueue.Count != 1 || s.WaitedInQueue.Sum != 2*time.Second ||
			s.WaitedForLease.Count != 1 || s.WaitedForLease.Sum != 3*time.Second {
			t.Errorf("waited %v in the queue and %v for the lease, want 2s and 3s in one wait each",
				s.WaitedInQueue.Sum, s.WaitedForLease.Sum)
		}
	})
}

func TestStatsDoNotCountShortWaitsAsRefused(t *testing.T) {
	for wait, want := range map[time.Duration]uint64{2 * time.Second: 0, 13 * time.Second: 1, 0: 1} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			id := n.create(0, nil).ID()
			lease, err := n.all[0].Acquire(t.Context(), id, locks.Options{})
			n.succeed(nil, err)
			defer lease.Release(t.Context())
			for node, m := range n.all[:2] {
				_, _, err := m.AcquireForClient(t.Context(), id, locks.Options{Wait: wait})
				if got := m.Stats().LeasesRefused; got != want || !errors.Is(err, rules.ErrLocked) {
					t.Errorf("node %d, wait %s: %v and %d refused, want ErrLocked and %d", node, wait, err, got, want)
				}
			}
		})
	}
}
