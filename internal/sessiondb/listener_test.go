package sessiondb

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/record/quota"
	"klatch/internal/telemetry/health"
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
func (n *nodes) claim(node int) (all []Claim) {
	for {
		claims, more, err := n.all[node].Listeners().Claim(n.t.Context(), "shop")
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
	var claims [2][]Claim
	var consumers sync.WaitGroup
	for i := range claims {
		consumers.Go(func() { claims[i] = n.claim(i + 1) })
	}
	consumers.Wait()
	got := map[string]string{}
	for _, c := range append(claims[0], claims[1]...) {
		if _, twice := got[c.Session.ID()]; twice {
			n.t.Errorf("session %s was delivered twice", c.Session.ID())
		}
		step, _ := c.Session.Get("step")
		got[c.Session.ID()] = string(step.Data)
		n.succeed(nil, n.all[1].Listeners().Acknowledge(n.t.Context(), "shop", c.Receipt))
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
				m.sessions.deadlines.Close() // as if the node crashed after each write
			}
			s := n.createListened(Draft{User: "ann", Idle: 5 * time.Minute, Absolute: Never})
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
			switch random.IntN(4) {
			case 0:
				n.succeed(m.Delete(ctx, s.ID()))
			case 1:
				n.revokeAll(0, "ann")
				time.Sleep(time.Second)
			case 2:
				n.succeed(m.Rotate(ctx, s, Login{User: "bob"}))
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
		const sessions = 3 * maxNotices
		n.all[0].sessions.deadlines.Close()
		for range sessions {
			n.createListened(Draft{Idle: time.Minute})
		}
		expect := func(when string, got, want int) {
			if got != want {
				t.Errorf("%s: received %d sessions, want %d", when, got, want)
			}
		}
		time.Sleep(noticeRetention)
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
		n.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		n.claim(1) // fails if it reads the session
	})
}

func TestListenerQueueCountsAgainstQuota(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		ctx, m := t.Context(), n.all[0]
		meter := quota.New(quota.Options{Store: n.store, Dead: m.records.Dead, Problems: health.New(zap.NewNop())})
		defer meter.Close()
		meter.SetLimits(proto.DefaultTenant, "default", quota.Limits{Sessions: 10_000})
		m.records.Quotas = meter
		stolen := n.createListened(Draft{})
		for _, s := range []*Session{n.createListened(Draft{}), n.createListened(Draft{})} {
			s.Set("step", Bytes(make([]byte, 10_000)))
			n.succeed(nil, m.Commit(ctx, s, Request{}))
			n.succeed(m.Delete(ctx, s.ID())) // even over the quota
		}
		time.Sleep(time.Minute)
		s := n.create(0, nil)
		n.succeed(nil, s.SetListener("shop"))
		if err := m.Commit(ctx, s, Request{}); !errors.Is(err, store.ErrOverQuota) {
			t.Errorf("setting a listener whose queue is full: %v, want ErrOverQuota", err)
		}
		n.store.Inject(fake.Transact, func(op *fake.Op) error {
			if !slices.ContainsFunc(op.Changes, func(c store.Change) bool {
				return c.Key.ID == stolen.ID() && c.CAS == store.Any
			}) {
				return store.ErrConflict // as if a thief kept saving, until the logout is forced
			}
			return op.Apply()
		})
		n.succeed(m.Delete(ctx, stolen.ID()))
		n.store.Inject(fake.Transact, nil)
		if got := len(n.consume()); got != 3 {
			t.Errorf("received %d sessions, want 3", got)
		}
		time.Sleep(2 * time.Second)
		n.succeed(nil, m.Commit(ctx, s, Request{}))
	})
}
