package session

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
)

// An in-flight request keeps its session alive from its first use, even far beyond the idle timeout.
func TestMiddlewareKeepsInFlightSessionAlive(t *testing.T) {
	for _, idle := range []time.Duration{time.Second, time.Minute, 30 * time.Minute} {
		for _, locking := range []rules.Locking{rules.Optimistic, rules.Exclusive} {
			configure := func(o *sessiondb.Options) { o.Idle, o.Locking = idle, locking }
			onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
				id := n.create(0, map[string]string{"x": "0"}).ID()
				time.Sleep(idle - 10*time.Millisecond)
				request := httptest.NewRequest(http.MethodPost, "/", nil)
				request.AddCookie(&http.Cookie{Name: "klatch", Value: n.cookie(id)})
				resp := httptest.NewRecorder()
				wrap := middleware(n.all[0], sessionhttp.Policy{})
				wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					duration := 5*idle + time.Second
					if locking == rules.Optimistic {
						From(r).User()
					} else { // it has loaded its session on arrival; see also TestHungHandlerLosesItsLock
						duration = min(duration, maxHold-time.Second)
					}
					time.Sleep(duration)
					setX("1")(r)
				})).ServeHTTP(resp, request)
				if resp.Code != http.StatusOK {
					t.Fatalf("idle timeout %s, locking %d: status = %d, want 200", idle, locking, resp.Code)
				}
				time.Sleep(idle - 10*time.Millisecond)
				if got := n.value(id, "x"); got != "1" {
					t.Errorf("idle timeout %s: x = %s, want 1", idle, got)
				}
				time.Sleep(2 * idle)
				n.expectGone(1, id) // nothing keeps it alive after the request
			})
		}
	}
}

// A slow request that has not used its session yet survives what would invalidate its cookie in the meantime.
func TestMiddlewareLoadsSessionOfSlowRequest(t *testing.T) {
	for name, meanwhile := range map[string]func(n *nodes, cookie string){
		"idle timeout": func(*nodes, string) {},
		"login in another tab": func(n *nodes, cookie string) {
			visit(n.all[1], cookie, func(_ http.ResponseWriter, r *http.Request) {
				if err := errors.Join(From(r).SetTimeouts(Never, 0), From(r).Login(r.Context(), "ann")); err != nil {
					n.t.Error(err)
				}
			})
		},
	} {
		onVirtualTime(t, func(o *sessiondb.Options) { o.Idle = time.Minute }, func(t *testing.T, n *nodes) {
			s := n.create(0, map[string]string{"x": "0"})
			time.Sleep(50 * time.Second)
			resp := visit(n.all[0], s.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
				time.Sleep(2 * time.Second)
				meanwhile(n, s.Token().Cookie())
				time.Sleep(25 * time.Second)
				if err := From(r).Set("y", 1); err != nil || !From(r).Has("x") {
					t.Errorf("%s: Set() = %v with keys %q, want the visitor's session", name, err, From(r).Keys())
				}
			})
			for _, cookie := range resp.Cookies() {
				if token, _ := sessiondb.ParseToken(cookie.Value); token.Secret != s.Token().Secret {
					t.Errorf("%s: the response replaces the visitor's cookie", name)
				}
			}
		})
	}
}
