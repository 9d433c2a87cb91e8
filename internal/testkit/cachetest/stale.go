package cachetest

import (
	"net/http"
	"testing"

	"klatch/internal/testkit"
)

// These fields make a response with a 60 s lifetime stale on arrival, so that tests need not wait.
const (
	staleFor1s = "Age: 61"
	staleFor2h = "Age: 7260"
)

// failures lists the origin failure modes.
var failures = map[string]http.HandlerFunc{
	"unavailable": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
	"refuses":     func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	"breaks off": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000")
		w.Header().Set("Cache-Control", "max-age=60")
		_, _ = w.Write([]byte("half a"))
		_ = http.NewResponseController(w).Flush() // send the partial response
		panic(http.ErrAbortHandler)
	},
}

// staleRules (C8) checks that stale responses are served during revalidation and origin failures, but only within the
// window that the origin allows.
func staleRules(t *testing.T, cluster *Cluster) {
	t.Run("refreshed once in the background", func(t *testing.T) { refreshedOnce(t, cluster) })
	for failure, script := range failures {
		for _, s := range []struct {
			name, control, age string
			status             int // expected status of the second response
		}{
			{"within its window", "max-age=60, stale-if-error=3600", staleFor1s, http.StatusOK},
			{"past its window", "max-age=60, stale-if-error=3600", staleFor2h, http.StatusBadGateway},
			{
				"must-revalidate", "max-age=60, stale-if-error=3600, must-revalidate", staleFor1s,
				http.StatusGatewayTimeout,
			},
			{
				"proxy-revalidate", "max-age=60, stale-if-error=3600, proxy-revalidate", staleFor1s,
				http.StatusGatewayTimeout,
			},
		} {
			t.Run(failure+", "+s.name, func(t *testing.T) {
				c := newClient(t, cluster)
				path := "/c8/" + http.CanonicalHeaderKey(failure[:3]) + "/" + s.name[:4]
				cluster.Origin.On(path, text("stale", "Cache-Control: "+s.control, s.age, `Etag: "1"`))
				if r := c.get(0, path); r.body != "stale" {
					t.Fatalf("first response = %v, want body stale", r)
				}
				cluster.Origin.On(path, script)
				r, err := c.send(t.Context(), 0, http.MethodGet, path)
				switch {
				case s.status == http.StatusOK:
					if err != nil || r.status != http.StatusOK || r.body != "stale" {
						t.Errorf("got %v, %v, want the stale response", r, err)
					}
				case err != nil ||
					r.status != s.status && (r.status != http.StatusServiceUnavailable || failure != "unavailable"):
					t.Errorf("got %v, %v, want status %d, or the origin's", r, err, s.status)
				}
			})
		}
	}
}

func refreshedOnce(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	const path = "/c8/refreshed"
	cluster.Origin.On(path, text("stale", "Cache-Control: max-age=60, stale-while-revalidate=3600", staleFor1s))
	c.get(0, path)
	before := cluster.Origin.Fetches(path)
	release := make(chan struct{})
	cluster.Origin.On(path, func(w http.ResponseWriter, r *http.Request) {
		<-release
		text("fresh", "Cache-Control: max-age=60")(w, r)
	})
	for range crowdSize { // the origin blocks until release is closed
		if r := c.get(0, path); r.body != "stale" {
			t.Errorf("got %v, want the stale response immediately", r)
		}
	}
	close(release)
	testkit.WaitFor(c.t, maxWait, "the new response arrived", func() bool { return c.get(0, path).body == "fresh" })
	if n := cluster.Origin.Fetches(path) - before; n != 1 {
		t.Errorf("%d requests to the origin for one refresh, want 1", n)
	}
}
