package sessiondb

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

const (
	anyMethod = fake.Get | fake.Put | fake.Delete | fake.Transact
	// slowStore is the mean duration of an operation after slowDown.
	slowStore = 80 * time.Millisecond
)

func (n *nodes) slowDown() {
	n.store.Inject(anyMethod, func(op *fake.Op) error {
		time.Sleep(slowStore*9/10 + rand.N(slowStore/5))
		return op.Apply()
	})
}

// giveAnn gives Ann count sessions, and returns their IDs.
func (n *nodes) giveAnn(count int) (ids []string) {
	for range count {
		ids = append(ids, n.login(0, "ann", "").ID())
	}
	synctest.Wait()
	return ids
}

// flood has sixteen clients on the first spread nodes repeat a request, which must not fail. stop waits for the
// clients, and returns the number of requests.
func (n *nodes) flood(spread int, request func(context.Context, *Manager) error) (stop func() int64) {
	var clients sync.WaitGroup
	var stopped atomic.Bool
	var requests atomic.Int64
	for i := range 16 {
		clients.Go(func() {
			for !stopped.Load() {
				ctx, cancel := context.WithTimeout(n.t.Context(), SaveTimeout)
				if err := request(ctx, n.all[i%spread]); err != nil {
					n.t.Errorf("client %d: %v", i, err)
					stopped.Store(true)
				}
				cancel()
				requests.Add(1)
			}
		})
	}
	return func() int64 {
		stopped.Store(true)
		clients.Wait()
		return requests.Load()
	}
}

func createAsAnn(ctx context.Context, m *Manager) error {
	_, err := m.Create(ctx, Draft{User: "ann"})
	return err
}

// rotateWith returns a request that starts an anonymous session and logs in.
func rotateWith(login Login) func(context.Context, *Manager) error {
	return func(ctx context.Context, m *Manager) error {
		s, err := m.Create(ctx, Draft{})
		if err == nil {
			_, err = m.Rotate(ctx, s, login)
		}
		return err
	}
}

func TestLoginsOfOneUserAllSucceed(t *testing.T) {
	testkit.Exhaustive(t)
	for _, test := range []struct {
		name          string
		limit         int
		before, after int // Ann's sessions
		request       func(context.Context, *Manager) error
	}{
		{"DefaultLimit", users.DefaultLimit, users.DefaultLimit, users.DefaultLimit, createAsAnn},
		{"SmallLimit", 3, 3, 3, createAsAnn},
		{"Rotation", 50, 50, 50, rotateWith(Login{User: "ann"})},
		{"LogoutOthers", 50, 5, 1, rotateWith(Login{User: "ann", LogoutOthers: true})},
		{"Logout", 100, 5, 5, func(ctx context.Context, m *Manager) error {
			s, err := m.Create(ctx, Draft{User: "ann"})
			if err == nil {
				_, err = m.Delete(ctx, s.ID())
			}
			return err
		}},
	} {
		for _, spread := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s/nodes=%d", test.name, spread), func(t *testing.T) {
				onVirtualTime(t, func(o *Options) { o.MaxSessions = test.limit }, func(t *testing.T, n *nodes) {
					n.giveAnn(test.before)
					n.slowDown()
					before := n.store.Calls(anyMethod)
					stop := n.flood(spread, test.request)
					time.Sleep(5 * SaveTimeout) // long enough for a steady mean, since logins check random sessions
					logins := stop()
					time.Sleep(time.Minute)

					// The nodes have no replicas, so each check of another node's session is a read.
					got := float64(n.store.Calls(anyMethod)-before) / float64(logins)
					t.Logf("%d logins with %.1f store operations each", logins, got)
					if want := map[int]float64{1: 7, 3: 12}[spread]; got > want {
						t.Errorf("a login takes %.1f store operations, want at most %.0f", got, want)
					}
					n.store.Inject(anyMethod, nil)
					listed, live := n.listed("ann"), len(n.devices(0, "ann"))
					if listed != test.after || live != test.after {
						t.Errorf("%d sessions are listed and %d live, want %d", listed, live, test.after)
					}
				})
			})
		}
	}
}

func TestLoginsOfOneUserStarveNoOtherRequest(t *testing.T) {
	for name, request := range map[string]func(context.Context, *Manager, *Session) error{
		"Login": func(ctx context.Context, m *Manager, _ *Session) error { return createAsAnn(ctx, m) },
		"OtherUser": func(ctx context.Context, m *Manager, _ *Session) error {
			ctx, cancel := context.WithTimeout(ctx, 3*slowStore) // a read and a write
			defer cancel()
			_, err := m.Create(ctx, Draft{User: "bob"})
			return errors.Join(err, ctx.Err())
		},
		"Rotation": func(ctx context.Context, m *Manager, s *Session) error {
			_, err := m.Rotate(ctx, s, Login{})
			return err
		},
		"Unbind": func(ctx context.Context, m *Manager, s *Session) error {
			_, err := m.SetUser(ctx, s, Login{Unbind: true})
			return err
		},
		"SwitchUser": func(ctx context.Context, m *Manager, s *Session) error {
			_, err := m.SetUser(ctx, s, Login{User: "bob", KeepSecret: true})
			return err
		},
		"LongerTimeouts": func(ctx context.Context, m *Manager, s *Session) error {
			return errors.Join(s.SetTimeouts(rules.Never, rules.Never), m.Commit(ctx, s, Request{}))
		},
		"LogoutAndDevices": func(ctx context.Context, m *Manager, s *Session) error {
			if _, err := m.Delete(ctx, s.ID()); err != nil {
				return err
			}
			_, err := users.Of(m.Scope).Devices(ctx, "ann")
			return err
		},
		"PasswordChange": func(ctx context.Context, m *Manager, s *Session) error {
			if _, err := users.Of(m.Scope).LogoutUserFor(ctx, "ann", s.Proof()); err != nil {
				return err
			}
			_, err := m.Rotate(ctx, s, Login{User: "ann"})
			return err
		},
	} {
		for _, place := range []struct{ spread, node int }{{1, 0}, {1, 2}, {3, 2}} {
			t.Run(fmt.Sprintf("%s/%+v", name, place), func(t *testing.T) {
				onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
					s := n.load(place.node, n.giveAnn(1)[0])
					n.slowDown()
					stop := n.flood(place.spread, createAsAnn)
					defer stop()
					time.Sleep(time.Second)
					ctx, cancel := context.WithTimeout(t.Context(), SaveTimeout)
					defer cancel()
					if err := request(ctx, n.all[place.node], s); err != nil {
						t.Errorf("the request beside the logins: %v", err)
					}
				})
			})
		}
	}
}

func TestLoginReadsFewSessionsUnderLargeLimit(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions = 200 }, func(t *testing.T, n *nodes) {
		ids := n.giveAnn(200)
		before := n.store.Calls(fake.Get)
		n.login(1, "ann", "") // on a node that has cached none of them
		synctest.Wait()
		if got, want := n.store.Calls(fake.Get)-before, int64(checkedPerLogin+4); got > want {
			t.Errorf("got %d reads, want at most %d", got, want)
		}
		n.expectGone(2, ids[0])
	})
}

// The store has expired one session of a full list, and no node has noticed.
func TestLoginAtLimitWithUnnoticedEnd(t *testing.T) {
	for _, test := range []struct {
		limit     int
		overLimit rules.OverLimit
		ended     int // index of the session
		wantLive  int
	}{
		{maxExactLimit, rules.DropOldest, 20, maxExactLimit},
		{maxExactLimit, rules.Refuse, 20, maxExactLimit},
		{maxExactLimit + 1, rules.DropOldest, 20, maxExactLimit}, // the oldest is evicted early
		{maxExactLimit + 1, rules.DropOldest, 0, maxExactLimit + 1},
		{maxExactLimit + 1, rules.Refuse, 20, maxExactLimit + 1},
	} {
		configure := func(o *Options) { o.MaxSessions, o.OverLimit = test.limit, test.overLimit }
		onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
			ids := n.giveAnn(test.limit)
			if err := n.store.Delete(t.Context(), n.all[0].Key(ids[test.ended]), store.Any); err != nil {
				t.Fatal(err)
			}
			n.login(1, "ann", "")
			if got := len(n.devices(2, "ann")); got != test.wantLive {
				t.Errorf("%+v: got %d live sessions", test, got)
			}
			err := createAsAnn(t.Context(), n.all[1])
			if errors.Is(err, rules.ErrTooMany) != (test.overLimit == rules.Refuse) {
				t.Errorf("%+v: the next login returned %v", test, err)
			}
		})
	}
}
