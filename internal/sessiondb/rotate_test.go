package sessiondb

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func (n *nodes) rotate(node int, s *Session) {
	n.t.Helper()
	if _, err := n.all[node].Rotate(n.t.Context(), s, Login{}); err != nil {
		n.t.Fatal(err)
	}
}

// Requests in flight during a rotation can still save their changes.
func TestRotateLetsInFlightRequestsFinish(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		old := n.create(0, map[string]string{"x": "0"}).ID()
		inFlight := make([]*Session, 10)
		for i := range inFlight {
			inFlight[i] = n.load(i%3, old)
		}
		login := inFlight[0]
		login.Set("user", Bytes([]byte("ann")))
		n.rotate(0, login)
		if login.ID() == old {
			t.Fatal("Rotate() did not change the ID")
		}
		want := map[string]string{"x": "0", "user": "ann"}
		for i, s := range inFlight[1:] {
			name := fmt.Sprint("a", i)
			want[name] = "1"
			s.Set(name, Bytes([]byte("1")))
			if err := n.all[(i+1)%3].Commit(t.Context(), s, Request{}); err != nil {
				t.Fatal(err)
			}
			if s.ID() != old || s.Token().Secret.ID() != old {
				t.Error("a request that started before the rotation learned the new ID")
			}
		}
		wantBefore := maps.Clone(want)
		delete(wantBefore, "user")
		for node := range n.all {
			n.expectContent(n.load(node, login.ID()), want)
			n.expectContent(n.loadEarly(node, inFlight[1]), wantBefore)
			before := n.loadLate(node, old)
			before.Set("x", Bytes([]byte("fixated")))
			if err := n.all[node].Commit(t.Context(), before, Request{}); !errors.Is(err, rules.ErrGone) {
				t.Errorf("change under the old id: error %v, want ErrGone", err)
			}
		}
		time.Sleep(rotateGrace)
		for node := range n.all {
			n.expectGone(node, old)
			n.expectContent(n.load(node, login.ID()), want)
		}
	})
}

func TestRotateConcurrentHasOneWinner(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		old := n.create(0, nil).ID()
		all := []*Session{n.load(0, old), n.load(1, old), n.load(2, old)}
		errs := make([]error, len(all))
		var rotating sync.WaitGroup
		for node, s := range all {
			rotating.Go(func() { _, errs[node] = n.all[node].Rotate(t.Context(), s, Login{}) })
		}
		rotating.Wait()
		won := 0
		for node, err := range errs {
			if err == nil {
				won++
				n.load(0, all[node].ID())
			} else if !errors.Is(err, rules.ErrGone) {
				t.Error(err)
			}
		}
		records := 0
		if err := store.List(t.Context(), n.store, n.all[0].Key(""), func(proto.Key, store.Record) error {
			records++
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if won != 1 || records != 2 {
			t.Errorf("%d rotations succeeded and the store has %d records, want 1 and 2 (the old and the new id)", won,
				records)
		}
	})
}

func TestRotateKeepsConcurrentChanges(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		old := n.create(0, map[string]string{"x": "0"}).ID()
		login, other := n.load(0, old), n.load(1, old)
		other.Set("x", Bytes([]byte("1")))
		if err := n.all[1].Commit(t.Context(), other, Request{}); err != nil {
			t.Fatal(err)
		}
		n.rotate(0, login)
		n.expectContent(n.load(2, login.ID()), map[string]string{"x": "1"})
	})
}

func TestLogoutByOldID(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		old := n.create(0, nil).ID()
		login, logout := n.load(0, old), n.load(1, old)
		n.rotate(0, login)
		fixated := n.loadLate(2, old)
		_, err := n.all[2].DeleteWith(t.Context(), fixated.ID(), rules.DeleteOptions{Proof: fixated.Proof()})
		if err != nil {
			t.Fatal(err)
		}
		n.load(0, login.ID()) // no effect, since it was loaded by the old ID after the login
		_, err = n.all[1].DeleteWith(t.Context(), logout.ID(), rules.DeleteOptions{Proof: logout.Proof()})
		if err != nil {
			t.Fatal(err)
		}
		n.expectGone(0, login.ID())
	})
}

// After a logout, none of the browser's earlier cookies may reveal the user on any node.
func TestLogoutInvalidatesOldIDs(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		first := n.create(0, map[string]string{"user": "ann"}).ID()
		s := n.load(0, first)
		n.rotate(0, s)
		second := s.ID()
		s = n.load(1, second)
		n.rotate(1, s)
		for node := range n.all {
			n.loadLate(node, first)
			n.loadLate(node, second)
		}
		if _, err := n.all[2].Delete(t.Context(), s.ID()); err != nil {
			t.Fatal(err)
		}
		for node := range n.all {
			n.expectGone(node, first)
			n.expectGone(node, second)
		}
	})
}

func TestRotateRefusesLockWaiterPromptly(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		login := n.acquire(0, id)
		waited := make(chan time.Duration)
		go func() {
			start := time.Now()
			_, err := n.all[1].Acquire(t.Context(), id, locks.Options{})
			if !errors.Is(err, rules.ErrReplaced) {
				t.Errorf("Acquire() = %v, want ErrReplaced", err)
			}
			waited <- time.Since(start)
		}()
		time.Sleep(10 * time.Millisecond)
		n.rotate(0, login.Session)
		n.release(login)
		if got := <-waited; got >= pollEvery {
			t.Errorf("the request waited %s after a login of 10ms", got)
		}
	})
}

func TestRotateKeepsLease(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		l := n.acquire(0, id)
		n.rotate(0, l.Session)
		next := l.Session.ID()
		time.Sleep(2 * rules.OwnLease) // forces a renewal
		_, err := n.all[1].Acquire(t.Context(), next, locks.Options{Wait: time.Second})
		if !errors.Is(err, rules.ErrLocked) {
			t.Errorf("Acquire() on another node = %v, want ErrLocked", err)
		}
		if err := n.commit(l, "x", "1"); err != nil {
			t.Fatal(err)
		}
		n.release(n.acquire(1, next))
		if got := n.value(next, "x"); got != "1" {
			t.Errorf("x = %s, want 1", got)
		}
	})
}

func TestRotateFencesLateHolder(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		late := n.acquire(0, id)
		n.all[0].locks.Close() // simulate a process pause on node 0
		n.cut.Store(true)
		next := n.acquire(1, id)
		n.cut.Store(false)
		late.Session.Set("x", Bytes([]byte("1")))
		if _, err := n.all[0].Rotate(t.Context(), late.Session, Login{}); !errors.Is(err, rules.ErrLockLost) {
			t.Errorf("Rotate() by the former holder = %v, want ErrLockLost", err)
		}
		if err := n.commit(next, "x", "2"); err != nil {
			t.Fatal(err)
		}
		n.release(late)
		if got := n.value(id, "x"); got != "2" {
			t.Errorf("x = %s, want 2", got)
		}
	})
}

func TestRotateWithChangesWaitsForHolder(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		holder, login := n.acquire(0, id), n.load(1, id)
		login.Set("x", Bytes([]byte("login")))
		var rotating sync.WaitGroup
		rotating.Go(func() {
			if _, err := n.all[1].Rotate(t.Context(), login, Login{}); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Second)
		if err := n.commit(holder, "x", "holder"); err != nil {
			t.Error(err)
		}
		rotating.Wait()
		n.expectContent(n.load(2, login.ID()), map[string]string{"x": "login"})
		n.expectContent(n.loadEarly(2, holder.Session), map[string]string{"x": "holder"})
		n.release(n.acquire(2, login.ID())) // the rotation must not leave a lease behind
	})
}

func TestCommitFollowsHolderRotation(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		holder, other := n.acquire(0, id), n.load(1, id)
		var saving sync.WaitGroup
		saving.Go(func() {
			other.Set("x", Bytes([]byte("1")))
			if err := n.all[1].Commit(t.Context(), other, Request{}); err != nil || other.ID() != id {
				t.Errorf("Commit() = %v, want nil and the old ID", err)
			}
		})
		time.Sleep(time.Second)
		n.rotate(0, holder.Session)
		n.release(holder)
		saving.Wait()
		if got := n.value(holder.Session.ID(), "x"); got != "1" {
			t.Errorf("x = %q, want 1", got)
		}
	})
}

// A rotation needs more writes than a save, so busy writers could starve it. It must lock the session after a few
// attempts.
func TestRotateIsNotStarved(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.store.Inject(fake.Put|fake.Transact, fake.Delay(2*time.Millisecond))
		login := n.load(0, id)
		var writing sync.WaitGroup
		for node, m := range n.all {
			writing.Go(func() {
				for i := 0; ; i++ {
					s, err := m.Load(t.Context(), id, LoadOptions{})
					if err != nil || m.Rotated(t.Context(), s) {
						if i == 0 {
							t.Errorf("writer %d stopped before its first write: %v", node, err)
						}
						return
					}
					s.Set(fmt.Sprint(node), Bytes(fmt.Append(nil, i)))
					if err := m.Commit(t.Context(), s, Request{}); err != nil && !errors.Is(err, rules.ErrGone) {
						t.Error(err)
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		begun := time.Now()
		n.rotate(0, login)
		if took := time.Since(begun); took > time.Second {
			t.Errorf("Rotate() took %s, want at most 1s", took)
		}
		writing.Wait()
	})
}

func TestClientLeaseCommitsAfterRotate(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, nil)
		old := s.ID()
		token, _, err := n.all[1].AcquireForClient(t.Context(), old, locks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[0].Rotate(t.Context(), s, Login{}); !errors.Is(err, rules.ErrLocked) {
			t.Errorf("Rotate() without the token = %v, want ErrLocked", err)
		}
		if _, err := n.all[0].Rotate(t.Context(), s, Login{Request: Request{Lease: token}}); err != nil {
			t.Fatal(err)
		}
		save := func(lease proto.Version) error {
			commit := Request{Lease: lease, Release: true}
			saved, err := n.all[2].Update(t.Context(), old, LoadOptions{}, commit, func(s *Session) error {
				s.Set("x", Bytes([]byte("1")))
				return nil
			})
			if err == nil && saved.ID() != old {
				t.Error("the client learned the new ID")
			}
			return err
		}
		if err := save(token + 1); !errors.Is(err, rules.ErrLockLost) {
			t.Errorf("Update() with a wrong token = %v, want ErrLockLost", err)
		}
		if err := save(token); err != nil {
			t.Error(err)
		}
		if got := n.value(s.ID(), "x"); got != "1" {
			t.Errorf("x = %q, want 1", got)
		}
	})
}

// A client that locked the session before a login must be able to release its lease after the grace period, but not
// to save.
func TestClientLeaseOutlivesOldID(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, nil)
		old := s.ID()
		token, _, err := n.all[1].AcquireForClient(t.Context(), old, locks.Options{TTL: 20 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		for node := range 2 {
			if _, err := n.all[node].Rotate(t.Context(), s, Login{Request: Request{Lease: token}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.all[2].Locker().Renew(t.Context(), old, token, locks.Options{TTL: time.Minute}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * rotateGrace)
		n.expectGone(1, old)
		commit := Request{Lease: token}
		if _, err := n.all[1].Update(t.Context(), old, LoadOptions{}, commit, func(s *Session) error {
			set("1")(s)
			return nil
		}); !errors.Is(err, rules.ErrNotFound) {
			t.Errorf("Update() after the grace period = %v, want ErrNotFound", err)
		}
		if err := n.all[0].Locker().Release(t.Context(), old, token); err != nil {
			t.Fatal(err)
		}
		if _, _, err := n.all[2].AcquireForClient(t.Context(), s.ID(), locks.Options{Wait: -1}); err != nil {
			t.Errorf("AcquireForClient() after Release = %v, want nil", err)
		}
		n.expectGone(2, old)
	})
}

// After ErrOutdated, a client would send its whole snapshot with a new idempotency key, and get ErrExists.
func TestRetriedRotationSucceedsAfterSaveUnderOldID(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		read := n.create(0, map[string]string{"x": "0"})
		inFlight := n.load(0, read.ID())
		login := Login{User: "ann", Secret: newSecret(), Request: Request{
			ID:       "key",
			Change:   Change(func(*Session) error { return nil }),
			Snapshot: &rules.Snapshot{Position: rules.Position{Version: read.Version()}, VersionOnly: true},
		}}
		if _, err := n.all[0].Rotate(t.Context(), n.load(0, read.ID()), login); err != nil {
			t.Fatal(err)
		}
		set("1")(inFlight)
		if err := n.all[0].Commit(t.Context(), inFlight, Request{}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[0].Rotate(t.Context(), n.loadEarly(0, read), login); err != nil {
			t.Errorf("retry = %v, want nil", err)
		}
	})
}
