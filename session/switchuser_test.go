package session

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// inEveryMode runs test under each way of saving a session.
func inEveryMode(t *testing.T, test func(t *testing.T, n *nodes)) {
	for name, configure := range map[string]func(*sessiondb.Options){
		"optimistic": nil,
		"strict":     func(o *sessiondb.Options) { o.Conflict = rules.Strict },
		"exclusive":  func(o *sessiondb.Options) { o.Locking = rules.Exclusive },
		"sticky":     func(o *sessiondb.Options) { o.Locking, o.Sticky = rules.Exclusive, true },
	} {
		t.Run(name, func(t *testing.T) { onVirtualTime(t, configure, test) })
	}
}

// request runs do in a request to a node, and returns the cookie that the browser has afterwards.
func (n *nodes) request(node int, cookie string, do func(*Current) error) string {
	n.t.Helper()
	resp := visit(n.all[node], cookie, func(_ http.ResponseWriter, r *http.Request) {
		if err := do(From(r)); err != nil {
			n.t.Errorf("the handler failed: %v", err)
		}
	})
	if resp.StatusCode != http.StatusOK {
		n.t.Errorf("status = %d, want 200", resp.StatusCode)
	}
	for _, set := range resp.Cookies() {
		cookie = set.Value
	}
	return cookie
}

func idOf(cookie string) string {
	token, _ := sessiondb.ParseToken(cookie)
	return token.Secret.ID()
}

const month = 30 * 24 * time.Hour

// admin returns the cookie of a remembered session of ann.
func (n *nodes) admin() string {
	return n.request(0, "", func(s *Current) error {
		s.Add("visits", 7)
		return errors.Join(s.Set("admin", true), s.Append("cart", "book"), s.SetTimeouts(month, month),
			s.Remember(true), stateOf(s).rotate(sessiondb.Login{User: "ann", Label: "laptop"}))
	})
}

func TestLoginByAnotherUserInheritsNothing(t *testing.T) {
	inEveryMode(t, func(t *testing.T, n *nodes) {
		ann := n.admin()
		time.Sleep(time.Minute)
		bob := n.request(1, ann, func(s *Current) error { return s.Login(t.Context(), "bob") })
		got := n.load(2, idOf(bob))
		n.expectContent(got, map[string]string{})
		token, _ := sessiondb.ParseToken(bob)
		if got.User() != "bob" || got.Idle() != 30*time.Minute || got.Absolute() != 0 ||
			token.Remember || time.Since(got.Created()) >= time.Minute {
			t.Errorf("got user %q, timeouts %s and %s, Remember %t, created %s; want a new session of bob",
				got.User(), got.Idle(), got.Absolute(), token.Remember, got.Created())
		}
		devices, err := users.Of(n.all[0].Scope).Devices(t.Context(), "bob")
		if len(devices) != 1 || devices[0].Label != "" {
			t.Errorf("Devices(bob) = %v, %v, want one without a label", devices, err)
		}
		n.expectGone(0, idOf(ann))
		synctest.Wait()
		if listed := n.listed("ann"); listed != 0 {
			t.Errorf("ann has %d listed sessions, want 0", listed)
		}
	})
}

func TestLoginKeepsChangesOfItsOwnRequest(t *testing.T) {
	for user, want := range map[string]map[string]string{
		"ann": {"admin": "true", "visits": "8", "cart": `["book","pen"]`, "flash": `"hello"`},
		"bob": {"visits": "1", "cart": `["pen"]`, "flash": `"hello"`},
	} {
		inEveryMode(t, func(t *testing.T, n *nodes) {
			cookie := n.request(1, n.admin(), func(s *Current) error {
				s.Add("visits", 1)
				return errors.Join(s.Set("flash", "hello"), s.Append("cart", "pen"), s.SetTimeouts(time.Hour, 0),
					s.Remember(true), s.Login(t.Context(), user))
			})
			got := n.load(2, idOf(cookie))
			n.expectContent(got, want)
			if token, _ := sessiondb.ParseToken(cookie); got.Idle() != time.Hour || !token.Remember {
				t.Errorf("%s: got idle timeout %s and Remember %t, want 1h and true", user, got.Idle(), token.Remember)
			}
		})
	}
}

// The requests of ann start before, during and after the login of bob.
func TestLoginByAnotherUserExcludesRequestsInFlight(t *testing.T) {
	inEveryMode(t, func(t *testing.T, n *nodes) {
		ann := n.admin()
		n.store.Inject(fake.Get|fake.Put|fake.Delete|fake.Transact, fake.Delay(time.Millisecond))
		var running sync.WaitGroup
		for i := range 30 {
			running.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				visit(n.all[i%3], ann, func(_ http.ResponseWriter, r *http.Request) {
					s := From(r)
					s.Add("of ann", 1)
					time.Sleep(10 * time.Millisecond)
					if _ = s.Save(r.Context()); s.User() == "bob" || s.Has("of bob") {
						t.Errorf("a request of ann sees user %q and keys %v", s.User(), s.Keys())
					}
				})
			})
		}
		time.Sleep(5 * time.Millisecond)
		bob := n.request(1, ann, func(s *Current) error {
			return errors.Join(s.Set("of bob", 1), s.Login(t.Context(), "bob"))
		})
		running.Wait()
		time.Sleep(time.Second)
		n.expectContent(n.load(2, idOf(bob)), map[string]string{"of bob": "1"})
	})
}

// The cookie was rotated by an earlier login of ann, whose response was lost.
func TestLoginByAnotherUserWithRotatedCookie(t *testing.T) {
	inEveryMode(t, func(t *testing.T, n *nodes) {
		ann := n.admin()
		n.request(0, ann, func(s *Current) error { return s.Login(t.Context(), "ann") })
		bob := n.request(1, ann, func(s *Current) error { return s.Login(t.Context(), "bob") })
		n.expectContent(n.load(2, idOf(bob)), map[string]string{})
	})
}

func TestLoginByAnotherUserFailsWithoutEffect(t *testing.T) {
	for _, method := range []fake.Method{fake.Transact, fake.Get} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			ann := n.admin()
			n.load(1, idOf(ann))
			n.store.Inject(method, func(*fake.Op) error {
				n.store.Inject(method, nil)
				return store.ErrUnavailable
			})
			after := n.request(1, ann, func(s *Current) error {
				if err := s.Login(t.Context(), "bob"); err == nil || s.User() != "ann" {
					return fmt.Errorf("got Login() = %w and user %q, want an error and ann", err, s.User())
				}
				return nil
			})
			synctest.Wait()
			if after != ann || !slices.Equal(n.devices(2, "ann"), []string{idOf(ann)}) || n.listed("bob") != 0 {
				t.Errorf("ann has the sessions %v and bob %d, want no change", n.devices(2, "ann"), n.listed("bob"))
			}
		})
	}
}
