package sessiondb

import (
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

func withWriteBehind(o *Options) { o.WriteBehind = true }

func TestWriteBehindVisibility(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		created := n.create(0, map[string]string{"x": "0", "y": "0"})
		n.store.Inject(fake.Put, fake.Delay(100*time.Millisecond))
		writes := n.store.Succeeded(fake.Put)
		begun := time.Now()
		for i := range 100 {
			s := n.load(0, created.ID())
			if want := strconv.Itoa(i); content(s)["x"] != want {
				t.Fatalf("x=%s, want %s", content(s)["x"], want)
			}
			s.Set("x", Bytes([]byte(strconv.Itoa(i+1))))
			s.Delete("y")
			if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
				t.Fatal(err)
			}
			if s.Version() != created.Version() {
				t.Error("the view has a new version before the change is saved")
			}
		}
		if took := time.Since(begun); took > 0 {
			t.Errorf("the commits took %s, want 0", took)
		}
		n.expectContent(n.load(1, created.ID()), map[string]string{"x": "0", "y": "0"})
		time.Sleep(time.Second)
		for node := range n.all {
			n.expectContent(n.load(node, created.ID()), map[string]string{"x": "100"})
		}
		if writes := n.store.Succeeded(fake.Put) - writes; writes > 2 {
			t.Errorf("%d writes for 100 changes, want at most 2", writes)
		}
	})
}

func TestWriteBehindFlushesOnClose(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.store.Inject(fake.Put, fake.Delay(time.Second))
		s := n.load(0, id)
		s.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := n.all[0].Close(); err != nil {
			t.Error(err)
		}
		n.expectContent(n.load(1, id), map[string]string{"x": "1"})
		n.all = n.all[1:]
	})
}

func TestWriteBehindWaitsForLeaseDuringShutdown(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		holder := n.acquire(1, id)
		s := n.load(0, id)
		s.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
			t.Fatal(err)
		}
		n.all[0].Locker().StopWaiting()
		time.AfterFunc(time.Second, func() { n.release(holder) })
		if err := n.all[0].Close(); err != nil {
			t.Error(err)
		}
		n.expectContent(n.load(1, id), map[string]string{"x": "1"})
		synctest.Wait() // drain pending notifications
		n.all = n.all[1:]
	})
}

// A client may hold its lock for longer than a shutdown takes. Acknowledged changes must still be flushed.
func TestWriteBehindFlushesUnderClientLease(t *testing.T) {
	onVirtualTime(t, func(o *Options) { withWriteBehind(o); o.LeaseWait = MaxLeaseWait }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		token, _, err := n.all[1].Locker().AcquireForClient(t.Context(), id, LeaseOptions{TTL: MaxLease})
		if err != nil {
			t.Fatal(err)
		}
		s := n.load(0, id)
		s.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if err := n.all[0].Close(); err != nil {
			t.Error(err)
		}
		commit := CommitOptions{Lease: token}
		if _, err := n.all[1].Update(t.Context(), id, LoadOptions{}, commit, func(s *Session) error {
			s.Set("y", Bytes([]byte("1")))
			return nil
		}); err != nil {
			t.Errorf("Update() under the client's lease = %v, want nil", err)
		}
		n.expectContent(n.load(1, id), map[string]string{"x": "1", "y": "1"})
		n.all = n.all[1:]
	})
}

func TestWriteBehindSurvivesOutageButNotShutdown(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		change := func(value string) {
			s := n.load(0, id)
			s.Set("x", Bytes([]byte(value)))
			if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		down := fake.Fail(store.ErrUnavailable)
		n.store.Inject(fake.Put, down)
		change("1")
		time.Sleep(time.Minute)
		n.store.Inject(fake.Put, nil)
		time.Sleep(2 * savePause)
		n.expectContent(n.load(1, id), map[string]string{"x": "1"})

		n.store.Inject(fake.Put, down)
		change("2")
		if err := n.all[0].Close(); err == nil || !strings.Contains(err.Error(), "lost") {
			t.Errorf("Close() = %v, want a report of lost changes", err)
		}
		n.all = n.all[1:]
	})
}

func TestWriteBehindReportsRejectedWrite(t *testing.T) {
	onVirtualTime(t, func(o *Options) { withWriteBehind(o); o.MaxBytes = 2000 }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		half := Bytes(make([]byte, 1200))
		whole := n.load(0, id)
		whole.Set("x", Bytes(make([]byte, 2001)))
		if err := n.all[0].Commit(t.Context(), whole, CommitOptions{}); !errors.Is(err, ErrTooLarge) {
			t.Errorf("Commit() of an oversized session = %v, want ErrTooLarge", err)
		}
		n.store.Inject(fake.Put, fake.Delay(100*time.Millisecond))
		for node, name := range []string{"a", "b"} { // either value fits, but not both
			s := n.load(node, id)
			s.Set(name, half)
			if err := n.all[node].Commit(t.Context(), s, CommitOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		if reverted := n.all[0].Stats().Reverted + n.all[1].Stats().Reverted; reverted != 1 {
			t.Errorf("Stats().Reverted = %d on both nodes together, want 1", reverted)
		}
		s, err := n.all[2].Load(t.Context(), id, LoadOptions{Level: record.Latest})
		if err != nil || s.Len() != 1 {
			t.Errorf("Load() = %v, %v; want one attribute", content(s), err)
		}
	})
}

// A synchronous commit must wait for queued changes, or they would overwrite it.
func TestWriteBehindOrdersConditionalCommit(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		n.store.Inject(fake.Put, fake.Delay(100*time.Millisecond))
		for i, opts := range []CommitOptions{{}, {Conflict: Strict}} {
			s := n.load(0, id)
			s.Set("x", Bytes([]byte(strconv.Itoa(i+1))))
			if err := n.all[0].Commit(t.Context(), s, opts); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		n.expectContent(n.load(1, id), map[string]string{"x": "2"})
	})
}

func TestWriteBehindWaitsForLease(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		holder := n.acquire(1, id)
		s := n.load(0, id)
		s.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		n.release(holder)
		time.Sleep(time.Second)
		n.expectContent(n.load(2, id), map[string]string{"x": "1"})
	})
}

// Queued changes wait for the lease, so the holder would deadlock if it waited for the queue.
func TestWriteBehindDoesNotBlockHolder(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		later := func(name string) {
			s := n.load(0, id)
			s.Set(name, Bytes([]byte("1")))
			if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		begun := time.Now()
		holder := n.acquire(0, id)
		later("a")
		if err := n.commit(holder, "b", "1"); err != nil {
			t.Fatal(err)
		}
		n.release(n.acquire(0, id)) // blocks until "a" is saved
		token, _, err := n.all[1].Locker().AcquireForClient(t.Context(), id, LeaseOptions{})
		if err != nil {
			t.Fatal(err)
		}
		later("c")
		_, err = n.all[0].Update(t.Context(), id, LoadOptions{}, CommitOptions{Lease: token}, func(s *Session) error {
			s.Set("d", Bytes([]byte("1")))
			return nil
		})
		if took := time.Since(begun); err != nil || took > time.Second {
			t.Errorf("Update() = %v after %s, want nil within 1s", err, took)
		}
		_, err = n.all[0].Locker().Acquire(t.Context(), id, LeaseOptions{Wait: time.Second})
		if !errors.Is(err, ErrLocked) {
			t.Errorf("acquiring the lease while c is queued: error %v, want ErrLocked", err)
		}
		if took := time.Since(begun); took > 2*time.Second {
			t.Errorf("Acquire() with a 1s wait returned after %s, want at most 2s", took)
		}
		if err := n.all[1].Locker().Release(t.Context(), id, token); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		n.expectContent(n.load(2, id), map[string]string{"a": "1", "b": "1", "c": "1", "d": "1"})
	})
}

func TestWriteBehindDoesNotStarveOthers(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.store.Inject(fake.Put, fake.Delay(5*time.Millisecond))
		end := time.Now().Add(time.Second)
		var changing sync.WaitGroup
		changing.Go(func() {
			for i := 0; time.Now().Before(end); i++ {
				s := n.load(0, id)
				s.Set("x", Bytes([]byte(strconv.Itoa(i))))
				if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
					t.Error(err)
				}
				time.Sleep(3 * time.Millisecond)
			}
		})
		time.Sleep(100 * time.Millisecond)
		begun := time.Now()
		if err := n.all[0].awaitWriteBehind(t.Context(), n.all[0].key(id), 0); err != nil {
			t.Error(err)
		}
		if took := time.Since(begun); took > 20*time.Millisecond {
			t.Errorf("awaitWriteBehind took %s, want only the time for the changes before it", took)
		}
		changing.Wait()
	})
}

func TestWriteBehindVisibleToOverlappingRead(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		n.store.Inject(fake.Put, fake.Delay(5*time.Millisecond))
		s.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
			t.Fatal(err)
		}
		n.store.Inject(fake.Get, func(op *fake.Op) error {
			defer time.Sleep(10 * time.Millisecond)
			return op.Apply()
		})
		read, err := n.all[0].Load(t.Context(), s.ID(), LoadOptions{Level: record.Latest})
		if err != nil {
			t.Fatal(err)
		}
		n.expectContent(read, map[string]string{"x": "1"})
	})
}

func TestWriteBehindAddAppliesOnce(t *testing.T) {
	onVirtualTime(t, withWriteBehind, func(t *testing.T, n *nodes) {
		s := n.create(0, nil)
		var writes atomic.Int64
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if writes.Add(1) == 1 {
				time.Sleep(time.Second)
				_ = op.Apply()
				n.store.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
				return store.ErrAmbiguous
			}
			return op.Apply()
		})
		s.Add("visits", 1)
		if err := n.all[0].Commit(t.Context(), s, CommitOptions{}); err != nil {
			t.Fatal(err)
		}
		n.expectContent(n.load(0, s.ID()), map[string]string{"visits": "1"}) // the change is still queued
		time.Sleep(20 * time.Second)
		n.store.Inject(fake.Get|fake.Put, nil)
		time.Sleep(time.Second)
		for node := range n.all {
			n.expectContent(n.load(node, s.ID()), map[string]string{"visits": "1"})
		}
	})
}
