package sessiondb

import (
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func TestIdleTimeoutTolerance(t *testing.T) {
	const idle = 10 * time.Second
	onVirtualTime(t, func(o *Options) { o.Idle = idle }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		writes := n.store.Succeeded(fake.Put)
		end := time.Now().Add(30 * time.Second)
		for i := 0; time.Now().Before(end); i++ { // 100 reads per second across three nodes
			n.load(i%3, id)
			time.Sleep(10 * time.Millisecond)
		}
		if touches := n.store.Succeeded(fake.Put) - writes; touches > 31 {
			t.Errorf("%d touches in 30 s, want about one a second", touches)
		}
		time.Sleep(idle - 20*time.Millisecond) // the last read was 10 ms before the end
		if _, err := n.all[1].Load(t.Context(), id, LoadOptions{Passive: true}); err != nil {
			t.Errorf("Load() just inside the idle timeout = %v, want nil", err)
		}
		time.Sleep(idle/10 + 20*time.Millisecond)
		for node := range n.all {
			n.expectGone(node, id)
		}
	})
}

func TestLoadPassiveDoesNotExtend(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = 10 * time.Second }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		for range 10 {
			time.Sleep(time.Second)
			if _, err := n.all[0].Load(t.Context(), id, LoadOptions{Passive: true}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		n.expectGone(0, id)
	})
}

func TestExpiryChecksStoreAfterMissedTouches(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = 10 * time.Second }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.load(1, id)
		n.cut.Store(true)
		for range 20 {
			time.Sleep(time.Second)
			n.load(0, id)
		}
		n.load(1, id) // node 1's cache entry expired nine seconds ago
	})
}

func TestTouchKeepsContentVersion(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = 10 * time.Second }, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		stale := n.load(1, s.ID())
		time.Sleep(2 * time.Second)
		n.load(0, s.ID())
		synctest.Wait()
		if touched := n.load(2, s.ID()); touched.Version() != s.Version() || !touched.LastAccess().After(s.Created()) {
			t.Errorf("after a touch: version %d, last access %s; want the same version and a later access",
				touched.Version(), touched.LastAccess())
		}
		stale.Set("x", Bytes([]byte("1")))
		if err := n.all[1].Commit(t.Context(), stale, Request{IfMatch: s.Version()}); err != nil {
			t.Errorf("conditional Commit() after a touch = %v, want nil", err)
		}
	})
}

func TestLoadDoesNotWaitForTouch(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = 10 * time.Second }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		blocked := make(chan struct{})
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			<-blocked
			return op.Apply()
		})
		time.Sleep(2 * time.Second)
		begin := time.Now()
		n.load(0, id)
		if waited := time.Since(begin); waited > 0 {
			t.Errorf("Load() waited %s, want 0", waited)
		}
		close(blocked)
		synctest.Wait()
		if got, err := n.all[1].Load(t.Context(), id, LoadOptions{Level: record.Latest, Passive: true}); err != nil ||
			!got.LastAccess().Equal(begin) {
			t.Errorf("the access at %s was not written: last access %v, error %v", begin, got.LastAccess(), err)
		}
	})
}

func TestAbsoluteTimeoutEndsActiveSession(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Absolute = 5 * time.Second }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		for range 49 {
			time.Sleep(100 * time.Millisecond)
			n.load(0, id)
		}
		time.Sleep(100 * time.Millisecond)
		for node := range n.all {
			n.expectGone(node, id)
		}
	})
}

func TestTimeoutsLongAndNever(t *testing.T) {
	const day = 24 * time.Hour
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		for _, days := range []time.Duration{29, 30, 31, 400} {
			s, err := n.all[0].Create(t.Context(), Draft{Idle: rules.Never, Absolute: days * day})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(days*day - time.Second)
			if got := n.load(1, s.ID()); got.Absolute() != days*day {
				t.Errorf("absolute timeout of %d days: Absolute() = %s", days, got.Absolute())
			}
			time.Sleep(time.Second)
			n.expectGone(2, s.ID())
		}
		immortal, err := n.all[0].Create(t.Context(), Draft{Idle: rules.Never, Absolute: rules.Never})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(3000 * day)
		n.load(2, immortal.ID())
	})
}

func TestExpiryDeletesRecord(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = time.Second }, func(t *testing.T, n *nodes) {
		s := n.create(0, nil)
		time.Sleep(2 * time.Second) // expired, but still in the store
		n.expectGone(1, s.ID())
		sessions := n.all[1].Sessions
		if entry, err := sessions.Handle.Get(t.Context(), n.all[0].Key(s.ID()), sessions.Want(Latest)); err != nil ||
			!entry.Value.IsTombstone() {
			t.Errorf("got the error %v, or the session, want a tombstone", err)
		}
		time.Sleep(rules.TTLSlack)
		if _, err := n.store.Store.Get(t.Context(), n.all[0].Key(s.ID())); err == nil {
			t.Error("the expired record is still in the store")
		}
	})
}

func TestTouchFromStaleEntry(t *testing.T) {
	const idle = 10 * time.Second
	onVirtualTime(t, func(o *Options) { o.Idle = idle }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.load(1, id)
		time.Sleep(2 * time.Second)
		n.load(0, id) // this touch makes node 1's cache entry stale
		time.Sleep(2 * time.Second)
		n.load(1, id) // the last access
		time.Sleep(idle - time.Millisecond)
		if _, err := n.all[2].Load(t.Context(), id, LoadOptions{Passive: true}); err != nil {
			t.Errorf("Load() just inside the idle timeout = %v, want nil", err)
		}
	})
}

func TestCloseFlushesPendingTouches(t *testing.T) {
	for _, back := range []bool{true, false} {
		onVirtualTime(t, func(o *Options) { o.Idle = 10 * time.Second }, func(t *testing.T, n *nodes) {
			used, idle := n.create(0, nil).ID(), n.create(0, nil).ID()
			n.load(0, idle)
			time.Sleep(2 * time.Second)
			n.store.Inject(fake.Put, fake.Fail(store.ErrUnavailable))
			accessed := time.Now()
			n.load(0, used)
			synctest.Wait()
			if back {
				n.store.Inject(fake.Put, nil)
			}
			time.Sleep(time.Second)

			err := n.all[0].Close()
			switch {
			case back && err != nil:
				t.Errorf("Close() after the store recovered = %v, want nil", err)
			case !back && (err == nil || !strings.Contains(err.Error(), "1 sessions may expire early")):
				t.Errorf("Close() during the outage = %v, want a report of one unwritten access", err)
			}
			got, err := n.all[1].Load(t.Context(), used, LoadOptions{Level: record.Latest, Passive: true})
			if err != nil || got.LastAccess().Equal(accessed) != back {
				t.Errorf("last access in the store: %v, %v; want %v", got.LastAccess(), err, accessed)
			}
		})
	}
}

// A session expires even if it is never read again. Subscribers get exactly one event, even if several nodes have used
// it.
func TestExpiryPublishesEventWithoutRead(t *testing.T) {
	var mu sync.Mutex // guards events
	var events []proto.Event
	onVirtualTime(t, func(o *Options) { o.Idle = 10 * time.Second }, func(t *testing.T, n *nodes) {
		n.observe = func(item proto.Notification) {
			mu.Lock()
			defer mu.Unlock()
			if e, ok := item.(proto.Event); ok && e.Dead() {
				events = append(events, e)
			}
		}
		s := n.login(0, "ann", "")
		for i := range 20 {
			time.Sleep(2 * time.Second)
			n.load(i%3, s.ID())
		}
		mu.Lock()
		if len(events) > 0 {
			t.Errorf("got events %v before the deadline, want none", events)
		}
		mu.Unlock()
		time.Sleep(12 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		want := proto.Event{Key: n.all[0].Key(s.ID()), Cause: proto.Expired, Previous: s.Version(), User: "ann"}
		if len(events) != 1 || !reflect.DeepEqual(events[0], want) {
			t.Errorf("got events %v, want %v", events, want)
		}
		if listed := n.listed("ann"); listed != 0 {
			t.Errorf("%d sessions are listed, want 0", listed)
		}
	})
}

func TestSetTimeoutsMergesWithConcurrentChanges(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = time.Minute }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		a, b := n.load(0, id), n.load(1, id)
		a.Set("a", Bytes([]byte("1")))
		if err := b.SetTimeouts(time.Hour, 2*time.Hour); err != nil {
			t.Fatal(err)
		}
		for node, s := range []*Session{a, b} {
			if err := n.all[node].Commit(t.Context(), s, Request{}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(59 * time.Minute)
		s := n.load(2, id)
		n.expectContent(s, map[string]string{"a": "1"})
		if s.Idle() != time.Hour || s.Absolute() != 2*time.Hour {
			t.Errorf("timeouts = %s, %s; want 1h, 2h", s.Idle(), s.Absolute())
		}
		if err := s.SetTimeouts(rules.Never, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[2].Rotate(t.Context(), s, Login{}); err != nil {
			t.Fatal(err)
		}
		if s = n.load(0, s.ID()); s.Idle() != 0 || s.Absolute() != 2*time.Hour {
			t.Errorf("timeouts after Rotate = %s, %s; want 0, 2h", s.Idle(), s.Absolute())
		}
		time.Sleep(61 * time.Minute)
		n.expectGone(1, s.ID())
		if err := s.SetTimeouts(time.Millisecond, 0); !errors.Is(err, rules.ErrInvalid) {
			t.Errorf("SetTimeouts(1ms, 0) = %v, want ErrInvalid", err)
		}
	})
}

func TestTouchCoalescesWrites(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = 30 * time.Minute }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		before := n.store.Succeeded(fake.Put)
		for i := range 1000 {
			n.load(i%3, id)
			time.Sleep(10 * time.Minute / 1000)
		}
		if writes := n.store.Succeeded(fake.Put) - before; writes > 12 {
			t.Errorf("got %d writes, want at most 12", writes)
		} else {
			t.Logf("%d writes", writes)
		}
	})
}
