//go:build e2e

package applications

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/serialtest"
	"klatch/internal/testkit/testcluster"
)

// testOwnerFaults stops the node that has a session's turn, while one action holds that turn and another waits for it.
// They use different attributes, so both must succeed. Afterwards, double clicks take turns on another node.
func testOwnerFaults(t *testing.T, s *site, in integration) {
	story := func(t *testing.T, stop func(owner int)) {
		v := &shopper{browser: s.browser(t), in: in}
		v.set(serialtest.State{"cart": "{}", "files": "{}"})
		names := []string{"cart", "files"}
		add := v.newRoute(func(r *remote, n int) { addItem(names[n])(r, n) })
		var clicks *volley
		var begun []action
		calls := s.network.record(func() {
			clicks = v.sendAtOnce(add, len(names))
			begun = clicks.gather(time.Second)
		})
		stop(calls[0].node)
		v.completeEach(begun)
		clicks.completeAll()
		for n, name := range names {
			v.countLost(name, n)
		}
		if v.outcome != (outcome{}) {
			t.Fatalf("got %v, want neither", v.outcome)
		}
		testcluster.Eventually(t, func() error { // until the other nodes agree on the new owner
			v.refused = 0
			v.addAtOnce("cart", 1, 2)
			if v.lost > 0 {
				t.Fatalf("a double click: got %v, want no loss", v.outcome)
			}
			if v.refused > 0 {
				return errors.New("a double click was refused")
			}
			return nil
		})
	}
	t.Run("Pause", func(t *testing.T) {
		story(t, func(owner int) {
			s.nodes[owner].Pause()
			t.Cleanup(s.nodes.WaitHealthy)
			t.Cleanup(s.nodes[owner].Resume)
		})
	})
	t.Run("Kill", func(t *testing.T) {
		story(t, func(owner int) {
			s.nodes[owner].Kill()
			s.network.proxies[owner].close()
		})
	})
}

// TestCasesWithFlood lets one visitor send many actions to a server with four synchronous workers, while another of his
// holds the turn. If three workers waited for that turn, nobody else would be served until it had run out.
func TestCasesWithFlood(t *testing.T) {
	const workers, flood = 4, 12
	processes := Application{"django-processes", "", func(t testing.TB, s *Server) *exec.Cmd {
		return gunicornCommand(t, s, "django", fmt.Sprint("--workers=", s.Workers))
	}}
	for _, application := range []Application{Tomcat, Spring, Jetty, Django, processes, Flask} {
		t.Run(application.Name, func(t *testing.T) {
			s := &site{application: application, nodes: testcluster.New(t, 1)}
			s.nodes[0].Start("--store", testcluster.SQLite(t))
			s.nodes[0].WaitReady()
			s.servers = []*Server{{Name: "n1", Address: testkit.ReserveAddress(t), Workers: workers}}
			nodes := "KLATCH_NODES=http://" + s.nodes[0].API
			application.StartServer(t, s.servers[0], javaOptions, s.startGates(t), nodes)
			s.url = "http://" + s.servers[0].Address

			v, stranger := &shopper{browser: s.visit(t)}, s.visit(t)
			holder := v.browser.begin("PUT /list?value=holder")
			responses := make(chan page, flood)
			waits, _ := v.waits(func() {
				for n := range flood {
					go func() { responses <- v.try("PUT /list?value=" + item(n)) }()
				}
				for range flood - workers/2 {
					(<-responses).want(t, http.StatusOK, http.StatusConflict)
				}
				stranger.do("PUT /list?value=tea")
			})
			if waits > 0 {
				t.Errorf("%d waits for the turn had ended before the stranger was served, want none", waits)
			}
			holder.finish().want(t, http.StatusOK, http.StatusConflict)
			for range workers / 2 {
				(<-responses).want(t, http.StatusOK, http.StatusConflict)
			}
			if got := stranger.do("GET /app").List; !slices.Equal(got, []string{"tea"}) {
				t.Errorf("the stranger's list = %v, want the tea", got)
			}
		})
	}
}
