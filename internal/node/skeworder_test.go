package node_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/session"
)

// race is a login on one node, and a request with the previous cookie on the same or another node.
type race struct {
	*rig
	loginOn, requestOn *machine
	skew               time.Duration // of the second node
	apart              time.Duration // more than the error in the nodes' comparison of their clocks
}

// inEachRace runs a test for each choice of the two nodes, in clusters where one node has a wrong clock.
func inEachRace(t *testing.T, test func(race)) {
	testkit.Exhaustive(t)
	t.Parallel()
	for _, c := range []struct {
		skew, apart time.Duration
		partitioned bool
	}{
		{0, time.Millisecond, false},
		{5 * time.Second, 1100 * time.Millisecond, false},
		{-5 * time.Second, 1100 * time.Millisecond, false},
		{20 * time.Minute, 5 * time.Second, true},
		{-20 * time.Minute, 5 * time.Second, true},
	} {
		for _, size := range []int{2, 3} {
			t.Run(fmt.Sprint(size, " nodes ", c.skew), func(t *testing.T) {
				inRig(t, size, func(r *rig) {
					if c.partitioned {
						r.network.Partition(addrs(r.nodes[1]))
					}
					time.Sleep(time.Second) // until each node has found the others in the store
					r.nodes[1].reboot(c.skew)
					time.Sleep(10 * time.Second) // until they have compared their clocks
					for _, loginOn := range r.nodes[:2] {
						for _, requestOn := range r.nodes[:2] {
							test(race{r, loginOn, requestOn, c.skew, c.apart})
						}
					}
				})
			})
		}
	}
}

func (r race) errorf(format string, args ...any) {
	r.t.Helper()
	r.t.Errorf("login on %s, request on %s: %s", r.loginOn.name, r.requestOn.name, fmt.Sprintf(format, args...))
}

// login logs Ann in, and returns her new cookie.
func (r race) login(cookie string) string {
	cookie, err := r.loginOn.running().visit(r.t.Context(), defaultSite, cookie,
		func(ctx context.Context, s *session.Current) error { return s.Login(ctx, "ann") })
	noError(r.t, err)
	return cookie
}

// serve runs a request that loads its session only when page uses it, and returns its status.
func (r race) serve(cookie string, page func(*session.Current)) int {
	request := newRequest(r.t.Context(), defaultSite, http.MethodPost, "/", "")
	request.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
	response := httptest.NewRecorder()
	r.requestOn.running().public.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		page(session.From(request))
	})).ServeHTTP(response, request)
	return response.Code
}

// call sends an API request for the session of a cookie.
func (r race) call(to *machine, route, cookie, body string) reply {
	got, _ := to.running().call(r.t.Context(), defaultSite, route, body, "Klatch-Session: "+cookie)
	return got
}

// wantSaved checks whether a session has the attribute "mark".
func (r race) wantSaved(cookie string, want bool) {
	r.t.Helper()
	time.Sleep(lag)
	got := r.call(r.loginOn, "GET /v1/session", cookie, "")
	if got.Code != http.StatusOK || strings.Contains(got.Body.String(), `"mark"`) != want {
		r.errorf("the session = %d %s, want 200, and the request's attribute: %t", got.Code, got.Body, want)
	}
}

// The old cookie may have been planted by an attacker (session fixation).
func TestWrongClockLetsNoLaterRequestIntoNewSession(t *testing.T) {
	inEachRace(t, func(r race) {
		old := r.login("")
		current := r.login(old)
		time.Sleep(r.apart)
		if got := r.call(r.requestOn, "POST /v1/session/lock", old, `{"ttl":"1s"}`); got.Code == http.StatusOK {
			r.errorf("the old cookie got the lock")
		}
		r.serve(old, func(s *session.Current) { s.Set("mark", true) })
		r.wantSaved(current, false)
	})
}

func TestWrongClockKeepsSaveThatBeganBeforeLogin(t *testing.T) {
	inEachRace(t, func(r race) {
		cookie := r.login("")
		status := r.serve(cookie, func(s *session.Current) {
			time.Sleep(r.apart)
			cookie = r.login(cookie)
			s.Set("mark", true)
		})
		// The grace period is a deadline, so a node that is far ahead of both peers cannot be sure that it still lasts.
		inDoubt := len(r.nodes) > 2 && r.skew > time.Minute && r.requestOn == r.nodes[1] && r.loginOn != r.requestOn
		if (status != http.StatusOK) != inDoubt {
			r.errorf("status = %d, want an error: %t", status, inDoubt)
		}
		r.wantSaved(cookie, !inDoubt)
	})
}

func TestWrongClockKeepsLogoutThatBeganBeforeLogin(t *testing.T) {
	inEachRace(t, func(r race) {
		cookie := r.login("")
		r.serve(cookie, func(s *session.Current) {
			time.Sleep(r.apart)
			cookie = r.login(cookie)
			noError(r.t, s.Logout(r.t.Context()))
		})
		time.Sleep(lag)
		if got := r.call(r.loginOn, "GET /v1/session", cookie, ""); got.Code != http.StatusNotFound {
			r.errorf("the session = %d %s, want 404", got.Code, got.Body)
		}
	})
}

func TestWrongClockSeparatesUsersOfOneCookie(t *testing.T) {
	inEachRace(t, func(r race) {
		cookie := r.login("")
		r.serve(cookie, func(s *session.Current) {
			time.Sleep(r.apart)
			r.call(r.loginOn, "POST /v1/session/save", cookie, `{"user":"bob","keepSecret":true}`)
			s.Set("mark", true)
		})
		r.wantSaved(cookie, false)
		time.Sleep(r.apart)
		r.serve(cookie, func(s *session.Current) { s.Set("mark", true) })
		r.wantSaved(cookie, true)
	})
}

func TestClockSetBackMakesNoRequestEarly(t *testing.T) {
	t.Parallel()
	for name, setBack := range map[string]func(*machine){
		"reboot":  func(c *machine) { c.reboot(-time.Minute) },
		"running": func(c *machine) { c.running().jumped.Add(-int64(time.Minute)) },
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, 1, func(rig *rig) {
				r := race{rig: rig, loginOn: rig.nodes[0], requestOn: rig.nodes[0]}
				old, kept := r.login(""), r.login("")
				current := r.login(old)
				r.call(r.loginOn, "POST /v1/session/save", kept, `{"user":"bob","keepSecret":true}`)
				setBack(r.loginOn)
				if got := r.call(r.requestOn, "POST /v1/session/lock", old, `{"ttl":"1s"}`); got.Code == http.StatusOK {
					r.errorf("the old cookie got the lock")
				}
				for _, cookie := range []string{old, kept} {
					r.serve(cookie, func(s *session.Current) { s.Set("mark", true) })
				}
				r.wantSaved(current, false)
				r.wantSaved(kept, true)

				// The moment from the future must not hide the next change of user.
				r.serve(kept, func(s *session.Current) {
					time.Sleep(2 * time.Second)
					const body = `{"user":"eve","keepSecret":true,"delete":["mark"]}`
					r.call(r.loginOn, "POST /v1/session/save", kept, body)
					s.Set("mark", true)
				})
				r.wantSaved(kept, false)
			})
		})
	}
}
