package node_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"klatch/internal/document"
	"klatch/internal/sessiondb"
	"klatch/internal/telemetry/health"
	"klatch/session"
	"klatch/store"
)

// inEachCluster runs a test with two and three nodes, where the node odd can and cannot connect to the others.
func inEachCluster(t *testing.T, test func(r *rig, right, odd *machine)) {
	t.Parallel()
	for _, size := range []int{2, 3} {
		for _, link := range []string{"connected", "partitioned"} {
			t.Run(fmt.Sprint(size, " ", link), func(t *testing.T) {
				inRig(t, size, func(r *rig) {
					if link == "partitioned" {
						r.network.Partition(addrs(r.nodes[1]))
					}
					time.Sleep(time.Second) // until each node has found the others in the store
					test(r, r.nodes[0], r.nodes[1])
				})
			})
		}
	}
}

// createExpiring creates an anonymous session, that of a user, and a document. It returns their paths.
func (c *machine) createExpiring(life time.Duration) (paths []string) {
	t, p := c.rig.t, c.running()
	for _, user := range []string{"", "ann"} {
		s, err := p.sessions.Create(t.Context(), sessiondb.Draft{User: user, Idle: life, Absolute: 2 * life})
		noError(t, err)
		paths = append(paths, "/v1/sessions/"+s.ID())
	}
	id := fmt.Sprint(c.name, "-", life)
	_, _, err := p.documents.Put(t.Context(), id, document.Draft{TTL: life}, document.Condition{})
	noError(t, err)
	return append(paths, "/v1/documents/"+id)
}

func (c *machine) wantStatus(want int, method string, paths []string) {
	c.rig.t.Helper()
	for _, path := range paths {
		if got, _ := c.running().call(c.rig.t.Context(), defaultSite, method+" "+path, ""); got.Code != want {
			c.rig.t.Fatalf("%s %s on %s = %d %s, want %d", method, path, c.name, got.Code, got.Body, want)
		}
	}
}

func TestFastClockDeletesOnlyWhatHasExpiredByBothClocks(t *testing.T) {
	t.Parallel()
	for name, jump := range map[string]func(*machine){
		"reboot":  func(c *machine) { c.reboot(2 * time.Hour) },
		"running": func(c *machine) { c.running().jumped.Add(int64(2 * time.Hour)) },
	} {
		t.Run(name, func(t *testing.T) {
			inEachCluster(t, func(r *rig, right, odd *machine) {
				expired := odd.createExpiring(2 * time.Second)
				inDoubt, deleted := right.createExpiring(30*time.Minute), right.createExpiring(time.Hour)
				live := right.createExpiring(24 * time.Hour)
				jump(odd)
				for range 15 {
					odd.wantStatus(http.StatusServiceUnavailable, "GET", inDoubt)
					odd.wantStatus(http.StatusOK, "GET", live)
					if len(r.nodes) > 2 {
						right.wantStatus(http.StatusOK, "GET", inDoubt)
					}
					time.Sleep(time.Second)
				}
				odd.wantStatus(http.StatusNotFound, "GET", expired)
				odd.wantStatus(http.StatusNoContent, "DELETE", deleted)
				problem := map[int]health.Kind{2: health.ClocksDiffer, 3: health.ClockOff}[len(r.nodes)]
				if problems := odd.running().problems; !problems.Has(problem) {
					r.t.Errorf("got the problems %v, want %s", problems.Now(), problem.Name)
				}

				odd.reboot(0)
				time.Sleep(lag)
				for _, n := range r.nodes {
					n.wantStatus(http.StatusOK, "GET", inDoubt)
					n.wantStatus(http.StatusNotFound, "GET", deleted)
				}
			})
		})
	}
}

func TestSlowClockWritesNoPastDeadline(t *testing.T) {
	inEachCluster(t, func(_ *rig, right, odd *machine) {
		odd.reboot(-2 * time.Hour)
		paths := odd.createExpiring(10 * time.Second)
		right.wantStatus(http.StatusOK, "GET", paths)
		sessions, unused := paths[:2], odd.createExpiring(5*time.Second)
		for range 18 { // only the slow node keeps them alive
			time.Sleep(time.Second)
			odd.wantStatus(http.StatusOK, "GET", sessions)
		}
		right.wantStatus(http.StatusOK, "GET", sessions)
		odd.wantStatus(http.StatusServiceUnavailable, "GET", unused)
	})
}

func TestFiveSecondsOfSkewFailNoRequestForSessionInUse(t *testing.T) {
	inEachCluster(t, func(r *rig, right, odd *machine) {
		sessions := right.createExpiring(30 * time.Second)[:2]
		odd.reboot(5 * time.Second)
		for i := range 45 {
			r.nodes[i%len(r.nodes)].wantStatus(http.StatusOK, "GET", sessions)
			time.Sleep(time.Second)
		}
	})
}

func TestLogoutEndsSessionInDoubt(t *testing.T) {
	inEachCluster(t, func(r *rig, right, odd *machine) {
		ctx := r.t.Context()
		cookie, err := right.running().visit(ctx, defaultSite, "", func(ctx context.Context, s *session.Current) error {
			return s.Login(ctx, "ann")
		})
		noError(r.t, err)
		odd.reboot(2 * time.Hour)
		request := newRequest(ctx, defaultSite, http.MethodPost, "/", "")
		request.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
		odd.running().public.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
			s := session.From(request)
			if err := s.Load(ctx); !errors.Is(err, store.ErrUnavailable) {
				r.t.Errorf("Load() = %v, want ErrUnavailable", err)
			}
			noError(r.t, s.Logout(ctx))
		})).ServeHTTP(httptest.NewRecorder(), request)
		time.Sleep(lag)
		_, err = right.running().visit(ctx, defaultSite, cookie, func(_ context.Context, s *session.Current) error {
			if s.User() != "" {
				return errors.New("the user is still logged in")
			}
			return nil
		})
		noError(r.t, err)
	})
}

func TestLoneNodeTrustsItsClock(t *testing.T) {
	t.Parallel()
	inRig(t, 1, func(r *rig) {
		paths := r.nodes[0].createExpiring(30 * time.Minute)
		r.nodes[0].reboot(2 * time.Hour)
		r.nodes[0].wantStatus(http.StatusNotFound, "GET", paths)
	})
}

func TestDeadPeerDelaysExpiryOnlyWhileItIsRegistered(t *testing.T) {
	t.Parallel()
	inRig(t, 2, func(r *rig) {
		paths := r.nodes[0].createExpiring(30 * time.Minute)
		r.nodes[1].crash()
		r.nodes[0].reboot(2 * time.Hour)
		r.nodes[0].wantStatus(http.StatusServiceUnavailable, "GET", paths)
		time.Sleep(12 * time.Second)
		r.nodes[0].wantStatus(http.StatusNotFound, "GET", paths)
	})
}

func TestFastClockDeletesNothingWhilePeerIsBrieflyAway(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*machine){
		"restart": (*machine).leave,
		"crash":   (*machine).crash,
		"store outage": func(c *machine) { // the registrations expire, and the fast node reconnects first
			odd := c.rig.nodes[1]
			c.rig.network.Partition(addrs(odd))
			c.faults.disconnect(false)
			odd.faults.disconnect(false)
			time.Sleep(2 * time.Minute)
			odd.faults.set(0, 0, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, 2, func(r *rig) {
				right, odd := r.nodes[0], r.nodes[1]
				paths := right.createExpiring(30 * time.Minute)
				odd.reboot(2 * time.Hour)
				time.Sleep(5 * time.Second)
				stop(right)
				time.Sleep(50 * time.Second)
				odd.wantStatus(http.StatusServiceUnavailable, "GET", paths)
				if problems := odd.running().problems; !problems.Has(health.ClocksDiffer) {
					r.t.Errorf("got the problems %v, want %s", problems.Now(), health.ClocksDiffer.Name)
				}
				time.Sleep(30 * time.Second) // the peer stays away
				odd.wantStatus(http.StatusNotFound, "GET", paths)
			})
		})
	}
}

func TestStoppingFastNodeEndsDoubtAtOnce(t *testing.T) {
	t.Parallel()
	inRig(t, 2, func(r *rig) {
		right, odd := r.nodes[0], r.nodes[1]
		paths := right.createExpiring(30 * time.Minute)
		odd.reboot(2 * time.Hour)
		time.Sleep(5 * time.Second)
		right.wantStatus(http.StatusServiceUnavailable, "GET", paths)
		odd.leave()
		time.Sleep(lag)
		right.wantStatus(http.StatusOK, "GET", paths)
	})
}
