package demo

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
)

const fast = 5 * time.Millisecond

func TestPoolTracksReadiness(t *testing.T) {
	p, apps := startBackends(t, fast, 2)
	url := startBalancer(t, p, sticky)
	apps[0].notReady.Store(true)
	testkit.Eventually(t, maxWait, func() error {
		if name := servedBy(t, url, "id~1.n1"); name != "n2" {
			return fmt.Errorf("served by %s, want n2 while n1 is not ready", name)
		}
		return nil
	})
	apps[0].notReady.Store(false)
	testkit.Eventually(t, maxWait, func() error {
		if name := servedBy(t, url, "id~1.n1"); name != "n1" {
			return fmt.Errorf("served by %s, want n1 again", name)
		}
		return nil
	})
}

func TestPoolMarksUnreachableNode(t *testing.T) {
	p, apps := startBackends(t, fast, 2)
	apps[0].server.Close()
	testkit.Eventually(t, maxWait, func() error {
		if p.all()[0].ready.Load() {
			return errors.New("n1 still counts as ready")
		}
		return nil
	})
}

// simulatedPool returns a pool whose health checks all go to handler. Call it in a synctest bubble.
func simulatedPool(t *testing.T, handler http.HandlerFunc, names ...string) *pool {
	p := newPool(checkInterval)
	p.checker.Transport = netsim.NewServer(t, handler).Client().Transport
	t.Cleanup(p.close)
	for _, name := range names {
		if err := p.add(name, "http://"+name); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func TestPoolChecksNodesIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := simulatedPool(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Host == "n1" {
				<-r.Context().Done()
			}
			w.WriteHeader(http.StatusServiceUnavailable)
		}, "n1", "n2")
		time.Sleep(checkInterval)
		synctest.Wait()
		if p.all()[1].ready.Load() {
			t.Error("n2 is ready after its first failed check, want not ready")
		}
	})
}

// A briefly slow node stays in rotation. Only consecutive timeouts mark it not ready.
func TestPoolToleratesBriefTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := simulatedPool(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, "n1")
		time.Sleep(checkInterval)
		for timeouts := 1; timeouts <= maxTimeouts; timeouts++ {
			time.Sleep(checkTimeout)
			synctest.Wait()
			if got, want := p.all()[0].ready.Load(), timeouts < maxTimeouts; got != want {
				t.Errorf("ready after %d timeouts = %t, want %t", timeouts, got, want)
			}
		}
	})
}

func TestPoolAddAfterClose(t *testing.T) {
	p := newPool(fast)
	p.close()
	if err := p.add("n1", "http://127.0.0.1:1"); err != nil || len(p.all()) != 0 {
		t.Errorf("add() after close = %v with %d nodes; want nil and 0", err, len(p.all()))
	}
}
