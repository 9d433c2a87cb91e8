package sessiondb

import (
	"errors"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/sessiondb/listeners"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/storage/monitor"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func (n *nodes) succeed(_ any, err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// createListened creates a session of the listener "shop" on the first node.
func (n *nodes) createListened(draft Draft) *Session {
	n.t.Helper()
	s, err := n.all[0].Start(draft)
	n.succeed(s, err)
	n.succeed(nil, s.SetListener("shop"))
	n.succeed(nil, n.all[0].Commit(n.t.Context(), s, Request{}))
	return s
}

// claim returns all due sessions of the listener "shop".
func (n *nodes) claim(node int) (all []listeners.Claim) {
	for {
		claims, more, err := listeners.Of(n.all[node].Scope).Claim(n.t.Context(), "shop", listeners.ClaimOptions{})
		if err != nil {
			n.t.Error(err)
		}
		all = append(all, claims...)
		if !more {
			return all
		}
	}
}

// consume runs two consumers at once. It returns the attribute "step" of the sessions that they receive, by ID.
func (n *nodes) consume() map[string]string {
	var claims [2][]listeners.Claim
	var consumers sync.WaitGroup
	for i := range claims {
		consumers.Go(func() { claims[i] = n.claim(i + 1) })
	}
	consumers.Wait()
	got := map[string]string{}
	for _, c := range append(claims[0], claims[1]...) {
		if _, twice := got[View(c.Last).ID()]; twice {
			n.t.Errorf("session %s was delivered twice", View(c.Last).ID())
		}
		step, _ := View(c.Last).Get("step")
		got[View(c.Last).ID()] = string(step.Data)
		n.succeed(nil, listeners.Of(n.all[1].Scope).Acknowledge(n.t.Context(), "shop", c.Receipt))
	}
	return got
}

func (n *nodes) countNotices() (count int) {
	prefix := proto.Key{Tenant: proto.DefaultTenant, Kind: proto.KindNotice}
	n.succeed(nil, store.List(n.t.Context(), n.store, prefix, func(proto.Key, store.Record) error {
		count++
		return nil
	}))
	return count
}

func TestListenerReceivesEachEndOnce(t *testing.T) {
	testkit.Exhaustive(t)
	for seed := range uint64(200) {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			random := rand.New(rand.NewPCG(seed, 0))
			ctx, m := t.Context(), n.all[0]
			expect := func(when string, want map[string]string) {
				if got := n.consume(); !maps.Equal(got, want) {
					t.Fatalf("seed %d, %s: received %v, want %v", seed, when, got, want)
				}
			}
			if seed%2 == 0 {
				m.Sessions.Deadlines.Close() // as if the node crashed after each write
			}
			s := n.createListened(Draft{User: "ann", Idle: 5 * time.Minute, Absolute: rules.Never})
			var step string
			for i := range random.IntN(6) {
				step = strconv.Itoa(i)
				s.Set("step", Bytes([]byte(step)))
				if random.IntN(2) == 0 {
					n.succeed(nil, s.SetTimeouts(time.Duration(1+random.IntN(9))*time.Minute, 0))
				}
				if random.IntN(3) == 0 {
					n.succeed(m.Rotate(ctx, s, Login{User: "ann"}))
				}
				n.succeed(nil, m.Commit(ctx, s, Request{}))
				time.Sleep(s.Idle() * 9 / 10)
				expect("while in use", nil)
			}
			want := map[string]string{s.ID(): step}
			switch random.IntN(6) {
			case 0:
				n.succeed(m.Delete(ctx, s.ID()))
			case 1:
				n.logoutUser(0, "ann")
				time.Sleep(time.Second)
			case 2:
				n.succeed(m.Rotate(ctx, s, Login{User: "bob"}))
			case 3:
				n.succeed(logoutall.Of(m.Scope).LogoutAll(ctx))
				time.Sleep(time.Second)
			case 4: // a password change
				n.succeed(users.Of(m.Scope).LogoutUserFor(ctx, "ann", s.Proof()))
				time.Sleep(time.Second)
				n.succeed(m.Rotate(ctx, s, Login{User: "ann", LogoutOthers: true}))
				expect("after the revocation", want)
				want = map[string]string{s.ID(): step}
				n.succeed(m.Delete(ctx, s.ID()))
			default:
				time.Sleep(time.Until(s.LastAccess().Add(s.Idle()*11/10)) + time.Second)
			}
			expect("after the end", want)
			time.Sleep(11 * time.Minute)
			expect("later", nil)
			if got := n.countNotices(); got != 0 {
				t.Errorf("seed %d: %d notices remain, want none", seed, got)
			}
		})
	}
}

func TestListenerRedeliversUntilAcknowledged(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const sessions = 3 * maxClaims
		n.all[0].Sessions.Deadlines.Close()
		for range sessions {
			n.createListened(Draft{Idle: time.Minute})
		}
		expect := func(when string, got, want int) {
			if got != want {
				t.Errorf("%s: received %d sessions, want %d", when, got, want)
			}
		}
		time.Sleep(rules.NoticeRetention)
		expect("a day later", len(n.claim(1)), sessions)
		expect("while claimed", len(n.consume()), 0)
		time.Sleep(claimTimeout)
		expect("without acknowledgement", len(n.consume()), sessions)
		time.Sleep(claimTimeout)
		expect("after acknowledgement", len(n.consume()), 0)
	})
}

func TestListenerCostsNothingUntilDue(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		n.succeed(n.all[0].Delete(t.Context(), n.create(0, nil).ID()))
		s := n.createListened(Draft{})
		for i := range 5 {
			time.Sleep(time.Minute)
			s.Set("step", Bytes([]byte{byte(i)}))
			n.succeed(nil, n.all[0].Commit(t.Context(), s, Request{}))
		}
		if got := n.countNotices(); got != 1 {
			t.Errorf("got %d notices, want one reminder", got)
		}
		n.store.Inject(fake.Get, func(op *fake.Op) error {
			if op.Key.Kind != proto.KindNotice {
				t.Errorf("the poll reads %s, want only the queue", op.Key)
			}
			return op.Apply()
		})
		n.claim(1)
	})
}

func (n *nodes) expectEnded(when string, want map[string]string) {
	n.t.Helper()
	if got := n.consume(); !maps.Equal(got, want) {
		n.t.Errorf("%s: received %v, want %v", when, got, want)
	}
}

func withStep(step string) map[string]Value { return map[string]Value{"step": Bytes([]byte(step))} }

// onQueue injects a fault into the writes of the listeners' queues.
func (n *nodes) onQueue(fault fake.Fault) {
	n.store.Inject(fake.Put, func(op *fake.Op) error {
		if op.Key.Kind == proto.KindNotice {
			return fault(op)
		}
		return op.Apply()
	})
}

// stopBackground leaves a node only the work of its requests, as if it crashed after each.
func stopBackground(m *Manager) {
	m.Sessions.Deadlines.Close()
	m.Sessions.Cleanups.Close()
}

func TestListenerReceivesSessionOnceAfterChangeOfUserInPlace(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.createListened(Draft{User: "ann", Attributes: withStep("ann")})
		s.Set("step", Bytes([]byte("bob")))
		n.succeed(nil, s.SetListener("shop"))
		n.succeed(n.all[0].SetUser(t.Context(), s, Login{User: "bob"}))
		n.expectEnded("after the change", nil)
		time.Sleep(2 * s.Idle())
		n.expectEnded("after the expiry", map[string]string{s.ID(): "bob"})
	})
}

func TestListenerReceivesForcedLogout(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.createListened(Draft{})
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if op.Key.ID == s.ID() && op.Options.CAS != store.Any {
				return store.ErrConflict // as if a thief kept saving
			}
			return op.Apply()
		})
		n.succeed(n.all[0].Delete(t.Context(), s.ID()))
		n.store.Inject(fake.Put, nil)
		n.expectEnded("after the logout", map[string]string{s.ID(): ""})
	})
}

func TestLogoutDoesNotDependOnTheQueue(t *testing.T) {
	for _, fault := range []fake.Fault{fake.Fail(store.ErrUnavailable), fake.Delay(20 * time.Second)} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			s := n.createListened(Draft{User: "ann"})
			n.onQueue(fault)
			began := time.Now()
			n.succeed(n.all[0].Rotate(t.Context(), s, Login{LogoutOthers: true}))
			n.succeed(n.all[0].Delete(t.Context(), s.ID()))
			if took := time.Since(began); took > 2*logoutWait {
				t.Errorf("two logouts took %s, want at most %s", took, 2*logoutWait)
			}
			time.Sleep(time.Second)
			n.store.Inject(fake.Put, nil)
			time.Sleep(30 * time.Second)
			n.expectEnded("after the recovery", map[string]string{s.ID(): ""})
		})
	}
}

func TestCreateIsNotAcknowledgedWithoutItsReminder(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m := n.all[0]
		stopBackground(m)
		draft := Draft{Secret: newSecret(), Request: "1", Idle: time.Hour}
		n.onQueue(fake.Fail(store.ErrUnavailable))
		for range 2 {
			s, _ := m.Start(draft)
			n.succeed(nil, s.SetListener("shop"))
			if err := m.Commit(t.Context(), s, Request{}); !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("Commit() = %v, want ErrOutcomeUnknown", err)
			}
			time.Sleep(time.Second)
		}
		n.store.Inject(fake.Put, nil)
		s := n.createListened(draft)
		time.Sleep(2 * time.Hour)
		n.expectEnded("after the expiry", map[string]string{s.ID(): ""})
	})
}

func TestListenerConsumerReturnsAfterAWeek(t *testing.T) {
	const day = 24 * time.Hour
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		stopBackground(n.all[0])
		n.createListened(Draft{Idle: time.Hour}) // is dropped
		used := n.createListened(Draft{Idle: day / 2, Absolute: rules.Never})
		for range 14 {
			time.Sleep(day / 2)
			n.succeed(n.all[0].Load(t.Context(), used.ID(), LoadOptions{}))
		}
		time.Sleep(day)
		n.expectEnded("a session in use", map[string]string{used.ID(): ""})
		unused := n.createListened(Draft{Idle: rules.Never, Absolute: 7 * day})
		time.Sleep(7*day + time.Hour)
		n.expectEnded("a long session", map[string]string{unused.ID(): ""})
	})
}

// Any operation may fail, and any write may be applied late. Nothing is repaired in the background.
func TestListenerReceivesEveryEndUnderFaults(t *testing.T) {
	const methods = fake.Get | fake.Put | fake.Delete | fake.Transact
	for range 5 {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			for _, m := range n.all {
				stopBackground(m)
			}
			n.store.Inject(methods, func(op *fake.Op) error {
				time.Sleep(rand.N(10 * time.Millisecond))
				switch fault := rand.IntN(20); {
				case fault == 0:
					return store.ErrUnavailable
				case fault == 1:
					time.Sleep(rand.N(3 * time.Second))
				case fault == 2 && op.Method != fake.Get:
					time.AfterFunc(rand.N(time.Millisecond<<rand.IntN(14)), func() { _ = op.Apply() })
					return store.ErrAmbiguous
				}
				return op.Apply()
			})
			var running sync.WaitGroup
			var created [100]bool
			for i := range created {
				running.Go(func() { created[i] = n.visitRandomly(strconv.Itoa(i)) })
			}
			var got deliveries
			for _, m := range n.all {
				running.Go(func() {
					for range 40 {
						got.poll(t, m)
						time.Sleep(rand.N(time.Second))
					}
				})
			}
			running.Wait()
			n.store.Inject(methods, nil)
			time.Sleep(time.Hour)
			for id, visitor := range n.consume() {
				got.receive(t, id, visitor)
				got.handled.Store(visitor, nil)
			}
			for i := range created {
				if _, ok := got.handled.Load(strconv.Itoa(i)); created[i] && !ok {
					t.Errorf("the end of the session of visitor %d was not delivered", i)
				}
			}
		})
	}
}

// visitRandomly creates a session, uses it, and ends or abandons it. It reports whether the creation was acknowledged.
func (n *nodes) visitRandomly(visitor string) bool {
	ctx := n.t.Context()
	time.Sleep(rand.N(10 * time.Second))
	s, _ := n.all[0].Start(Draft{Attributes: withStep(visitor), Idle: time.Second << rand.IntN(11)})
	_ = s.SetListener("shop")
	if n.all[rand.IntN(3)].Commit(ctx, s, Request{}) != nil {
		return false
	}
	for range rand.IntN(5) {
		time.Sleep(rand.N(5 * time.Second))
		switch m := n.all[rand.IntN(3)]; rand.IntN(6) {
		case 0:
			_, _ = m.DeleteWith(ctx, s.ID(), rules.DeleteOptions{Handled: rand.IntN(2) == 0})
		case 1:
			_, _ = users.Of(m.Scope).LogoutUser(ctx, visitor)
		case 2, 3:
			_, _ = m.Rotate(ctx, s, Login{User: visitor})
		default:
			_ = s.SetTimeouts(time.Second<<rand.IntN(11), 0)
			_ = m.Commit(ctx, s, Request{})
		}
	}
	return true
}

// deliveries are what the consumers have received.
type deliveries struct {
	claimed      sync.Map // the time of the last claim, by session ID
	acknowledged sync.Map // session IDs
	handled      sync.Map // visitors
}

func (d *deliveries) receive(t *testing.T, id, visitor string) {
	_, acknowledged := d.acknowledged.Load(id)
	last, again := d.claimed.Swap(id, time.Now())
	if acknowledged || again && time.Since(last.(time.Time)) < claimTimeout/2 { // a response may take a while
		t.Errorf("the session of visitor %s was delivered twice", visitor)
	}
}

// poll makes one call of listeners.Claim, and loses a quarter of the results.
func (d *deliveries) poll(t *testing.T, m *Manager) {
	claims, _, _ := listeners.Of(m.Scope).Claim(t.Context(), "shop", listeners.ClaimOptions{})
	for _, c := range claims {
		visitor, _ := View(c.Last).Get("step")
		d.receive(t, View(c.Last).ID(), string(visitor.Data))
		if rand.IntN(4) == 0 {
			continue
		}
		d.handled.Store(string(visitor.Data), nil)
		if listeners.Of(m.Scope).Acknowledge(t.Context(), "shop", c.Receipt) == nil {
			d.acknowledged.Store(View(c.Last).ID(), nil)
		}
	}
}

func TestClaimGoesThroughTheCircuitBreaker(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		n.store.Inject(fake.Get, func(op *fake.Op) error {
			if op.Key.Kind == proto.KindNotice {
				t.Error("the poll has reached the store, want it to fail fast")
			}
			return store.ErrUnavailable
		})
		observed := monitor.New(monitor.Options{Store: n.store, Probe: proto.NodeKey("t", "probe")})
		defer observed.Close()
		n.all[0].Records.Store = observed
		time.Sleep(10 * time.Second)
		_, _, err := listeners.Of(n.all[0].Scope).Claim(t.Context(), "shop", listeners.ClaimOptions{})
		if !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Claim() = %v, want ErrUnavailable", err)
		}
	})
}

func TestListenerReceivesSessionThatLoggedOutWhileTheQueueFailed(t *testing.T) {
	for _, login := range []Login{{LogoutOthers: true}, {Unbind: true}, {User: "ann", LogoutOthers: true}} {
		for _, crashes := range []bool{false, true} {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				s := n.createListened(Draft{User: "ann", Idle: time.Hour})
				n.onQueue(fake.Fail(store.ErrUnavailable))
				n.succeed(n.all[0].Rotate(t.Context(), s, login))
				if crashes {
					stopBackground(n.all[0])
				}
				n.store.Inject(fake.Put, nil)
				time.Sleep(10 * time.Minute)
				if crashes {
					n.load(1, s.ID())
					time.Sleep(10 * time.Minute)
				}
				for _, m := range n.all {
					stopBackground(m)
				}
				time.Sleep(2 * time.Hour)
				n.expectEnded("after the expiry", map[string]string{s.ID(): ""})
			})
		}
	}
}

func TestCreateAvoidsAFailingPartOfTheQueue(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		var stuck atomic.Pointer[proto.Key]
		n.onQueue(func(op *fake.Op) error {
			stuck.CompareAndSwap(nil, new(op.Key))
			if op.Key == *stuck.Load() {
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		s, err := n.all[0].Start(Draft{})
		n.succeed(s, err)
		n.succeed(nil, s.SetListener("shop"))
		_ = n.all[0].Commit(t.Context(), s, Request{}) // finds the fault
		n.createListened(Draft{})
	})
}

func TestHeadStartDoesNotDelayRedelivery(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.createListened(Draft{Idle: time.Hour})
		n.succeed(n.all[0].Delete(t.Context(), s.ID()))
		for _, opts := range []listeners.ClaimOptions{{HeadStart: maxHeadStart}, {Sessions: []string{s.ID()}}} {
			_, _, err := listeners.Of(n.all[1].Scope).Claim(t.Context(), "shop", opts)
			n.succeed(nil, err)
		}
		time.Sleep(claimTimeout + time.Second)
		n.expectEnded("after the claim has timed out", map[string]string{s.ID(): ""})
	})
}
