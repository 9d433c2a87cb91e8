package session

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// watch starts a watch on node 0, after the handler has returned.
func (n *nodes) watch(cookie string) (context.Context, context.CancelFunc) {
	var current *Current
	visit(n.all[0], cookie, func(_ http.ResponseWriter, r *http.Request) { current = From(r) })
	ctx, cancel := current.Watch(n.t.Context())
	synctest.Wait()
	return ctx, cancel
}

// expectEnd checks that a watch ends with want within the given time, or that it lasts so long if want is nil.
func expectEnd(ctx context.Context, t *testing.T, within time.Duration, want error) {
	t.Helper()
	time.Sleep(within)
	synctest.Wait()
	if got := context.Cause(ctx); !errors.Is(got, want) || errors.Is(got, ErrReplaced) != errors.Is(want, ErrReplaced) {
		t.Errorf("after %s: Cause() = %v, want %v", within, got, want)
	}
}

func TestWatchEndsWithSession(t *testing.T) {
	ctx := context.Background()
	for name, test := range map[string]struct {
		end  func(*Current) error
		want error
	}{
		"logout":     {func(s *Current) error { return s.Logout(ctx) }, ErrGone},
		"everywhere": {func(s *Current) error { return s.LogoutEverywhere(ctx) }, ErrGone},
		"other user": {func(s *Current) error { return s.Login(ctx, "bob") }, ErrGone},
		"same user":  {func(s *Current) error { return s.Login(ctx, "ann") }, ErrReplaced},
		"shortened":  {func(s *Current) error { return s.SetTimeouts(0, time.Second) }, ErrGone},
		"change":     {func(s *Current) error { return s.Set("x", 1) }, nil},
		"revocation": {func(s *Current) error {
			_, err := users.Of(stateOf(s).db.Scope).LogoutUser(ctx, "ann")
			return err
		}, ErrGone},
	} {
		for _, route := range []string{"same node", "peer", "lost invalidation", "no gossip"} {
			t.Run(name+"/"+route, func(t *testing.T) {
				onVirtualTime(t, func(o *sessiondb.Options) {
					o.Records.InSync = func(time.Time) bool { return route != "no gossip" }
				}, func(t *testing.T, n *nodes) {
					cookie := n.admin()
					if name == "revocation" { // LogoutUser would also delete a listed session
						n.unlist("ann")
					}
					watch, cancel := n.watch(cookie)
					defer cancel()
					expectEnd(watch, t, 2*time.Second, nil)
					node, within := 1, time.Duration(0)
					switch route {
					case "same node":
						node = 0
					case "lost invalidation":
						within = n.engines[0].MaxAge + watchEvery
					case "no gossip":
						within = watchEvery
					}
					n.cut.Store(within > 0)
					n.request(node, cookie, test.end)
					want := test.want
					if time.Sleep(within); within > rotateGrace && errors.Is(want, ErrReplaced) {
						if want = context.Cause(watch); !errors.Is(want, ErrGone) { // the old record may have expired
							want = ErrGone
						}
					}
					expectEnd(watch, t, 0, want)
				})
			})
		}
	}
}

func TestWatchKeepsSessionAliveUntilAbsoluteTimeout(t *testing.T) {
	for _, idle := range []time.Duration{time.Second, time.Minute} {
		configure := func(o *sessiondb.Options) { o.Idle, o.Absolute = idle, 20*idle }
		onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
			cookie := n.flashed()
			watch, cancel := n.watch(cookie)
			defer cancel()
			expectEnd(watch, t, 20*idle-time.Millisecond, nil)
			n.load(1, idOf(cookie))
			expectEnd(watch, t, time.Millisecond, ErrGone)
		})
	}
}

func TestWatchCanceledLetsSessionExpire(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		cookie := n.request(0, "", func(s *Current) error { return s.Login(t.Context(), "ann") })
		watch, cancel := n.watch(cookie)
		expectEnd(watch, t, time.Hour, nil)
		cancel()
		expectEnd(watch, t, 34*time.Minute, context.Canceled)
		n.expectGone(1, idOf(cookie))
	})
}

func TestWatchWithoutSession(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		watch, cancel := n.watch("")
		defer cancel()
		expectEnd(watch, t, time.Hour, nil)
		n.all[0].Sessions.StopWatches()
		expectEnd(watch, t, 0, ErrClosed)
		watch, cancel = n.watch("")
		defer cancel()
		expectEnd(watch, t, 0, ErrClosed)

		watch, cancel = new(Current).Watch(t.Context())
		defer cancel()
		expectEnd(watch, t, 0, ErrNoMiddleware)
	})
}

func TestWatchCoversSessionCreatedByItsRequest(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		var watch context.Context
		cookie := n.request(0, "", func(s *Current) error {
			var cancel context.CancelFunc
			watch, cancel = s.Watch(t.Context())
			t.Cleanup(cancel)
			return s.Set("x", 1)
		})
		expectEnd(watch, t, time.Hour, nil)
		n.request(1, cookie, func(s *Current) error { return s.Logout(t.Context()) })
		expectEnd(watch, t, 0, ErrGone)
	})
}

func TestWatchDuringStoreOutage(t *testing.T) {
	onVirtualTime(t, func(o *sessiondb.Options) {
		o.Records.InSync = func(time.Time) bool { return false }
	}, func(t *testing.T, n *nodes) {
		outage := func(fault fake.Fault) { n.store.Inject(fake.Get|fake.Put|fake.Delete, fault) }
		cookie := n.admin()
		watch, cancel := n.watch(cookie)
		defer cancel()
		expiring, cancel := n.watch(n.request(0, "", func(s *Current) error {
			return errors.Join(s.Set("x", 1), s.SetTimeouts(0, 30*time.Second))
		}))
		defer cancel()

		outage(fake.Fail(store.ErrUnavailable))
		expectEnd(expiring, t, 30*time.Second, ErrGone)
		expectEnd(watch, t, 29*time.Second, nil)
		outage(nil)
		expectEnd(watch, t, time.Minute, nil)
		outage(fake.Fail(store.ErrUnavailable))
		expectEnd(watch, t, watchGrace+2*watchEvery, store.ErrUnavailable)

		unloaded, cancel := n.watch(cookie)
		defer cancel()
		expectEnd(unloaded, t, 0, store.ErrUnavailable)
		outage(nil)
	})
}

func TestWatchStoreTraffic(t *testing.T) {
	const sockets, minutes = 100, 10
	for inSync, readsPerMinute := range map[bool]int64{true: 2, false: 11} {
		onVirtualTime(t, func(o *sessiondb.Options) {
			o.Records.InSync = func(time.Time) bool { return inSync }
		}, func(t *testing.T, n *nodes) {
			for i := range sockets {
				_, cancel := n.watch(n.login(0, fmt.Sprint("user", i), "").Token().Cookie())
				defer cancel()
			}
			reads, writes := n.store.Calls(fake.Get), n.store.Calls(fake.Put)
			time.Sleep(minutes * time.Minute)
			reads, writes = n.store.Calls(fake.Get)-reads, n.store.Calls(fake.Put)-writes
			t.Logf("in sync %t: %d reads and %d writes", inSync, reads, writes)
			if reads > sockets*minutes*readsPerMinute || writes > sockets*minutes/3 {
				t.Errorf("in sync %t: want at most %d reads per socket and minute, and one write per three minutes",
					inSync, readsPerMinute)
			}
		})
	}
}
