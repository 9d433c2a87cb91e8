package sessiondb

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record/pager"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

const day = 24 * time.Hour

// count returns the number of the default tenant's records of one kind.
func (n *nodes) count(kind proto.Kind) int {
	n.t.Helper()
	count, err := store.Count(n.t.Context(), n.store.Store, proto.Key{Tenant: proto.DefaultTenant, Kind: kind})
	if err != nil {
		n.t.Fatal(err)
	}
	return int(count)
}

// stopUpkeep leaves the records to the store, as after a restart of all nodes.
func (n *nodes) stopUpkeep() {
	for _, m := range n.all {
		m.Sessions.Deadlines.Close()
		m.Sessions.Cleanups.Close()
	}
}

// uses are all the ways to keep a session alive.
var uses = map[string]func(n *nodes, node int, s *Session) error{
	"read": func(*nodes, int, *Session) error { return nil },
	"save": func(n *nodes, node int, s *Session) error {
		s.Add("saves", 1)
		return n.all[node].Commit(n.t.Context(), s, Request{})
	},
	"lock": func(n *nodes, node int, s *Session) error {
		return n.acquire(node, s.ID()).Release(n.t.Context())
	},
	"rotate": func(n *nodes, node int, s *Session) error {
		_, err := n.all[node].Rotate(n.t.Context(), s, Login{})
		return err
	},
}

func TestUserRecordLastsAsLongAsItsSessions(t *testing.T) {
	idles := []time.Duration{10 * time.Minute, time.Hour, 3 * time.Hour, rules.Never}
	for name, use := range uses {
		for seed := range uint64(5) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				random := rand.New(rand.NewPCG(seed, 0))
				onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
					if seed%2 == 0 {
						n.stopUpkeep()
					}
					s := n.login(0, "ann", "")
					setIdle := func(idle time.Duration) {
						n.succeed(nil, s.SetTimeouts(idle, 0))
						n.succeed(nil, n.all[0].Commit(t.Context(), s, Request{}))
					}
					for step := range 30 {
						time.Sleep(cmp.Or(s.Idle(), 8*time.Hour) * 9 / 10)
						node := random.IntN(len(n.all))
						var err error
						load := LoadOptions{Level: Latest, Passive: name != "read"}
						s, err = n.all[node].Load(t.Context(), s.ID(), load)
						if err != nil {
							t.Fatalf("step %d: Load() = %v, want the session", step, err)
						}
						n.authenticate(s)
						if err := use(n, node, s); err != nil {
							t.Fatalf("step %d: %v", step, err)
						}
						switch random.IntN(10) {
						case 0:
							setIdle(idles[random.IntN(len(idles))])
						case 1:
							n.login(node, "ann", "a device that is never used again")
						}
					}
					setIdle(time.Minute)
					time.Sleep(8 * time.Hour)
					if got := n.count(proto.KindUser); got != 0 {
						t.Errorf("got %d user records after all sessions have expired, want 0", got)
					}
				})
			})
		}
	}
}

func TestRevokedSessionOutlivesItsUserRecord(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = rules.Never }, func(t *testing.T, n *nodes) {
		n.stopUpkeep()
		first, second := n.login(0, "ann", ""), n.login(0, "ann", "")
		n.logoutUser(1, "ann")
		time.Sleep(time.Hour)
		if users, sessions := n.count(proto.KindUser), n.count(proto.KindSession); users != 0 || sessions != 2 {
			t.Fatalf("got %d user records and %d sessions, want 0 and 2", users, sessions)
		}
		page, err := browse.Of(n.all[2].Scope).Page(t.Context(), browse.Filter{}, pager.Paging{})
		if err != nil || len(page.Items) != 0 {
			t.Errorf("Browse() = %+v, %v, want no session", page.Items, err)
		}
		n.expectGone(2, first.ID())
		again := n.login(1, "ann", "")
		n.expectGone(2, second.ID())
		n.load(2, again.ID())
	})
}

func TestLogoutUserOfUnknownUsersStoresNothing(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		for i := range 30_000 {
			n.logoutUser(i%3, strconv.Itoa(i))
		}
		if got := n.count(proto.KindUser); got != 0 {
			t.Errorf("got %d user records, want 0", got)
		}
	})
}

func TestUserRecordsAreCharged(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m := n.all[0]
		m.Records.Quotas = quota.New(quota.Options{Store: n.store, Class: m.Records.Class})
		defer m.Records.Quotas.Close()
		m.Records.Quotas.SetLimits(m.Tenant, m.Tenant, quota.Limits{Sessions: 8 << 10})
		ann := n.login(0, "ann", "")
		var err error
		for i := 0; i < 1000 && err == nil; i++ {
			var s *Session
			if s, err = m.Create(t.Context(), Draft{User: strconv.Itoa(i)}); err == nil {
				_, err = m.Delete(t.Context(), s.ID())
			}
			synctest.Wait()
		}
		if !errors.Is(err, store.ErrOverQuota) || !strings.Contains(err.Error(), "users") {
			t.Fatalf("logins of ever new users ended with %v, want the quota for users", err)
		}
		m.Records.Quotas.SetLimits(m.Tenant, m.Tenant, quota.Limits{Sessions: 1})
		if err := cmp.Or(ann.SetTimeouts(day, 0), m.Commit(t.Context(), ann, Request{})); err != nil {
			t.Errorf("extending a listing over the quota = %v, want nil", err)
		}
		n.logoutUser(0, "ann")
		n.expectGone(1, ann.ID())
	})
}

func TestEndedSessionHoldsNothing(t *testing.T) {
	remove := func(n *nodes, m *Manager, s *Session) { _, _ = m.Delete(n.t.Context(), s.ID()) }
	for name, end := range map[string]func(*nodes, *Manager, *Session){
		"logout": remove,
		"revocation": func(n *nodes, m *Manager, _ *Session) {
			_, _ = users.Of(m.Scope).LogoutUser(n.t.Context(), "ann")
		},
		"full store": func(n *nodes, m *Manager, s *Session) {
			n.store.Inject(fake.Put, fake.Fail(store.ErrNoSpace))
			remove(n, m, s)
			synctest.Wait()
			n.store.Inject(fake.Put, nil)
			time.Sleep(2 * cleanupPause)
		},
		"lost notifications": func(n *nodes, m *Manager, s *Session) {
			n.cut.Store(true)
			remove(n, m, s)
			time.Sleep(recheckAfter)
		},
		"unknown outcome": func(n *nodes, m *Manager, s *Session) {
			n.store.Inject(fake.Put, func(op *fake.Op) error {
				n.store.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
				return fake.FailAfter(store.ErrAmbiguous)(op)
			})
			remove(n, m, s)
			n.store.Inject(fake.Get|fake.Put, nil)
			time.Sleep(rules.TTLSlack)
		},
		"rotation": func(n *nodes, m *Manager, s *Session) {
			_, _ = m.Rotate(n.t.Context(), s, Login{})
			remove(n, m, s)
		},
		"removal of the tenant": func(n *nodes, _ *Manager, _ *Session) {
			for _, m := range n.all {
				m.Unregister()
			}
		},
	} {
		for node := range 3 { // the first writer, the last one, and neither
			t.Run(fmt.Sprint(name, "/", node), func(t *testing.T) {
				onVirtualTime(t, func(o *Options) { o.Idle = 14 * day }, func(t *testing.T, n *nodes) {
					timers := func() (sum int) {
						synctest.Wait()
						for _, m := range n.all {
							sum += m.Stats().Timers
						}
						return sum
					}
					s := n.login(0, "ann", "")
					if err := uses["save"](n, 1, s); err != nil || timers() != 2 {
						t.Fatalf("save = %v with %d timers, want nil with 2", err, timers())
					}
					end(n, n.all[node], s)
					if got := timers(); got != 0 {
						t.Errorf("got %d timers, want 0", got)
					}
				})
			})
		}
	}
}

func TestExpiryEventAfterManyLogouts(t *testing.T) {
	configure := func(o *Options) { o.Idle, o.Records.MaxTimers = 14*day, 10_000 }
	onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
		for range 10_500 {
			if _, err := n.all[0].Delete(t.Context(), n.create(0, nil).ID()); err != nil {
				t.Fatal(err)
			}
		}
		var expired atomic.Int64
		n.observe = func(item proto.Notification) {
			if e, ok := item.(proto.Event); ok && e.Cause == proto.Expired {
				expired.Add(1)
			}
		}
		if _, err := n.all[0].Create(t.Context(), Draft{Idle: time.Second}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if got := expired.Load(); got != 1 {
			t.Errorf("got %d expiry events, want 1", got)
		}
	})
}

// Kiosks share an account, and all of them poll at the same moment.
func TestSessionsDoNotCompeteForTheirUser(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		var ids []string
		for i := range 60 {
			ids = append(ids, n.login(i%3, "kiosk", "").ID())
		}
		n.store.Inject(fake.Get|fake.Put|fake.Transact, fake.Delay(25*time.Millisecond))
		for round := range 10 {
			time.Sleep(20 * time.Minute)
			var requests sync.WaitGroup
			for i, id := range ids {
				requests.Go(func() {
					if _, err := n.all[i%3].Load(t.Context(), id, LoadOptions{}); err != nil {
						t.Errorf("round %d: Load() = %v, want the session", round, err)
					}
				})
			}
			requests.Wait()
		}
	})
}

func TestUserRecordGoesAfterLogoutBeforeOutage(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = rules.Never }, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "")
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			n.store.Inject(fake.Put, fake.Fail(store.ErrUnavailable))
			return op.Apply()
		})
		n.succeed(n.all[0].Delete(t.Context(), s.ID()))
		time.Sleep(time.Minute)
		n.store.Inject(fake.Put, nil)
		time.Sleep(time.Hour)
		if got := n.count(proto.KindUser); got != 0 {
			t.Errorf("got %d user records, want 0", got)
		}
	})
}

func TestLogoutUserWorksInFullStore(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		n.stopUpkeep()
		id := n.login(0, "ann", "").ID()
		n.store.Inject(fake.Put|fake.Transact, fake.Fail(store.ErrNoSpace))
		n.logoutUser(1, "ann")
		n.expectGone(0, id)
	})
}

func TestExpiryBurstQueuesInTheNode(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = time.Second }, func(t *testing.T, n *nodes) {
		const sessions = 3 * expiryWorkers
		for range sessions {
			n.create(0, nil)
		}
		events := n.recordEvents()
		before := n.store.Calls(fake.Put)
		n.store.Inject(fake.Put, fake.Delay(time.Second))
		time.Sleep(1500 * time.Millisecond)
		if got := n.store.Calls(fake.Put) - before; got != expiryWorkers {
			t.Errorf("%d writes are in flight, want %d", got, expiryWorkers)
		}
		time.Sleep(3 * time.Second)
		if got := len(events()); got != sessions {
			t.Errorf("got %d events after three rounds of writes, want %d", got, sessions)
		}
	})
}

func TestExpiryEventsSurviveBurstAndOutage(t *testing.T) {
	for _, fault := range []fake.Fault{fake.Delay(time.Millisecond), fake.Fail(store.ErrUnavailable)} {
		onVirtualTime(t, func(o *Options) { o.Idle = time.Second }, func(t *testing.T, n *nodes) {
			for range 2 * poolSize {
				n.create(0, nil)
			}
			events := n.recordEvents()
			n.store.Inject(fake.Get|fake.Put, fault)
			time.Sleep(3 * time.Second)
			n.store.Inject(fake.Get|fake.Put, nil)
			time.Sleep(time.Minute)
			if got := len(events()); got != 2*poolSize {
				t.Errorf("got %d events, want %d", got, 2*poolSize)
			}
		})
	}
}
