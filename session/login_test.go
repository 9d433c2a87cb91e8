package session

import (
	"errors"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
)

func fillCart(s *Current) error { return s.Set("cart", 1) }

func loginAnn(s *Current) error { return s.Login(stateOf(s).context(), "ann") }

func TestLoginRestartsAbsoluteTimeout(t *testing.T) {
	inEveryMode(t, func(t *testing.T, n *nodes) {
		cookie := n.request(0, "", fillCart)
		time.Sleep(4 * time.Second)
		cookie = n.request(1, cookie, func(s *Current) error {
			return errors.Join(s.SetTimeouts(0, 3*time.Second), loginAnn(s))
		})
		time.Sleep(2 * time.Second)
		cookie = n.request(2, cookie, func(s *Current) error { return stateOf(s).rotate(sessiondb.Login{}) })
		n.expectContent(n.load(0, idOf(cookie)), map[string]string{"cart": "1"})
		time.Sleep(time.Second)
		n.expectGone(0, idOf(cookie))
	})
}

func TestPasswordChangeKeepsOnlyItsOwnSession(t *testing.T) {
	revokeAndLogin := func(s *Current) error {
		_, err := users.Of(stateOf(s).db.Scope).LogoutUserFor(stateOf(s).context(), "ann", stateOf(s).proof())
		time.Sleep(time.Millisecond)
		return errors.Join(err, loginAnn(s))
	}
	for _, change := range []func(*Current) error{
		revokeAndLogin,
		func(s *Current) error { return errors.Join(s.Load(stateOf(s).context()), revokeAndLogin(s)) },
		func(s *Current) error { return s.LogoutOthers(stateOf(s).context()) },
	} {
		inEveryMode(t, func(t *testing.T, n *nodes) {
			anonymous := n.request(0, "", fillCart)
			stolen, other := n.request(0, anonymous, loginAnn), n.request(2, "", loginAnn)
			id := idOf(n.request(1, stolen, change))
			n.expectContent(n.load(2, id), map[string]string{"cart": "1"})
			for _, cookie := range []string{anonymous, stolen, other} {
				n.expectGone(0, idOf(cookie))
			}
			if got := n.devices(2, "ann"); !slices.Equal(got, []string{id}) {
				t.Errorf("got the devices %q, want only %s", got, id)
			}
		})
	}
}

// A slow request sets "shipto" after other requests of the browser have come and gone. A page is always served.
func TestSaveAcrossLoginDoesNotDependOnLoading(t *testing.T) {
	type requests []func(*Current) error
	deleteAddress := func(s *Current) error { s.Delete("shipto"); return nil }
	clearAll := func(s *Current) error { s.Clear(); return nil }
	logout := func(s *Current) error { return s.Logout(stateOf(s).context()) }
	loginBob := func(s *Current) error { return s.Login(stateOf(s).context(), "bob") }
	for name, test := range map[string]struct {
		meanwhile requests
		pause     time.Duration
		want      int
	}{
		"login":             {requests{loginAnn, fillCart, loginAnn}, time.Second, http.StatusOK},
		"deleted in vain":   {requests{loginAnn, deleteAddress, loginAnn}, 0, http.StatusConflict},
		"cleared":           {requests{loginAnn, clearAll}, 0, http.StatusConflict},
		"login and logout":  {requests{loginAnn, logout}, 0, http.StatusConflict},
		"change of user":    {requests{loginAnn, loginBob}, 0, http.StatusConflict},
		"grace period over": {requests{loginAnn}, 10 * time.Second, http.StatusConflict},
		"alias gone":        {requests{loginAnn}, 5 * time.Minute, http.StatusNotFound},
		"logout":            {requests{logout}, 0, http.StatusNotFound},
	} {
		for _, slow := range []struct {
			method string
			eager  bool
			want   int
		}{
			{http.MethodPost, false, test.want}, {http.MethodPost, true, test.want},
			{http.MethodGet, false, http.StatusOK}, {http.MethodGet, true, http.StatusOK},
		} {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				cookie := n.request(0, "", fillCart)
				resp := visitWith(slow.method, n.all[0], cookie, func(_ http.ResponseWriter, r *http.Request) {
					if slow.eager {
						From(r).ID()
					}
					for _, do := range test.meanwhile {
						time.Sleep(time.Millisecond)
						cookie = n.request(1, cookie, do)
					}
					time.Sleep(test.pause)
					_ = From(r).Set("shipto", 1)
				})
				if resp.StatusCode != slow.want || len(resp.Cookies()) > 0 {
					t.Errorf("%s, %s, eager %t: got status %d and the cookies %v, want %d and none",
						name, slow.method, slow.eager, resp.StatusCode, resp.Cookies(), slow.want)
				}
			})
		}
	}
}

func TestClearBeforeLoginDropsConcurrentValues(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		planted := n.request(0, "", fillCart)
		cookie := n.request(0, planted, func(s *Current) error {
			s.Clear()
			n.request(1, planted, func(attacker *Current) error { return attacker.Set("shipto", 1) })
			return errors.Join(s.Set("own", 1), loginAnn(s))
		})
		n.expectContent(n.load(0, idOf(cookie)), map[string]string{"own": "1"})
	})
}

func TestRepeatedLoginCountsOnce(t *testing.T) {
	limit := func(o *sessiondb.Options) { o.MaxSessions, o.OverLimit = 1, rules.Refuse }
	onVirtualTime(t, limit, func(t *testing.T, n *nodes) {
		cookie := n.request(0, "", fillCart)
		for i, pause := range []time.Duration{0, time.Second, time.Second, time.Minute, 5 * time.Minute} {
			time.Sleep(pause)
			id := idOf(n.request(i%3, cookie, loginAnn))
			if got := n.devices(0, "ann"); !slices.Equal(got, []string{id}) {
				t.Errorf("login %d: got the devices %q, want only %s", i+1, got, id)
			}
		}
		n.request(1, n.request(0, cookie, fillCart), loginAnn) // the login form starts a session
	})
}

func TestErrorPageKeepsCookieOfLogin(t *testing.T) {
	onVirtualTime(t, func(o *sessiondb.Options) { o.MaxBytes = 1000 }, func(t *testing.T, n *nodes) {
		resp := visit(n.all[0], n.request(0, "", fillCart), func(_ http.ResponseWriter, r *http.Request) {
			_ = errors.Join(loginAnn(From(r)), From(r).Set("x", make([]byte, 4000)))
		})
		if resp.StatusCode != http.StatusRequestEntityTooLarge || len(resp.Cookies()) != 1 {
			t.Errorf("got status %d and the cookies %v, want 413 and one", resp.StatusCode, resp.Cookies())
		}
	})
}

func TestReplacedCookieCannotBypassTheLock(t *testing.T) {
	t.Run("guest", func(t *testing.T) { testReplacedCookie(t, func(*Current) error { return nil }) })
	t.Run("user", func(t *testing.T) { testReplacedCookie(t, loginAnn) })
}

// testReplacedCookie sends a cookie to a locked path while a login replaces it, and again afterwards.
func testReplacedCookie(t *testing.T, prepare func(*Current) error) {
	onVirtualTime(t, func(o *sessiondb.Options) { o.Locking = rules.Exclusive }, func(t *testing.T, n *nodes) {
		old := n.request(0, n.request(0, "", fillCart), prepare)
		spend := func() {
			visit(n.all[2], old, func(_ http.ResponseWriter, r *http.Request) {
				if s := From(r); s.Has("cart") || s.User() != "" {
					t.Errorf("the old cookie shows %q and the user %q, want nothing", s.Keys(), s.User())
				}
			})
		}
		var waiting sync.WaitGroup
		first := n.request(1, old, func(s *Current) error {
			waiting.Go(spend)
			time.Sleep(time.Millisecond)
			return loginAnn(s)
		})
		waiting.Wait()
		time.Sleep(time.Millisecond)
		spend()
		n.request(0, first, func(s *Current) error { s.Delete("cart"); return nil })
		repeated := n.request(2, old, loginAnn)
		n.expectContent(n.load(0, idOf(repeated)), nil)
	})
}

func TestSaveOfGuestDoesNotFollowLogin(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		cookie := n.request(0, "", fillCart)
		n.request(0, cookie, func(s *Current) error {
			isGuest := s.User() == ""
			time.Sleep(time.Millisecond)
			n.request(1, cookie, loginAnn)
			if err := errors.Join(s.Set("discount", isGuest), s.Save(t.Context())); !errors.Is(err, ErrConflict) {
				t.Errorf("Save() = %v, want ErrConflict", err)
			}
			return nil
		})
	})
}
