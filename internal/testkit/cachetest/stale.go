package cachetest

import (
	"net/http"
	"testing"

	"klatch/internal/testkit"
)

// A response with one of these fields and a lifetime of 60 s is already stale when it arrives. So no test has to wait.
const (
	staleFor1s = "Age: 61"
	staleFor2h = "Age: 7260"
)

// failures are the ways in which an origin fails.
var failures = map[string]http.HandlerFunc{
	"unavailable": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
	"refuses":     func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	"breaks off": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000")
		w.Header().Set("Cache-Control", "max-age=60")
		_, _ = w.Write([]byte("half a"))          // fails only if the node is gone
		_ = http.NewResponseController(w).Flush() // so that half an answer arrives
		panic(http.ErrAbortHandler)
	},
}

// staleRules (C8): a node uses stale responses while it fetches new ones, and while the origin fails. It stops when the time
// that the origin allows for this is over.
func staleRules(t *testing.T, cluster *Cluster) {
	t.Run("refreshed once in the background", func(t *testing.T) { refreshedOnce(t, cluster) })
	for trouble, script := range failures {
		for _, s := range []struct {
			name, control, age string
			status             int // the status of the second answer
		}{
			{"within its window", "max-age=60, stale-if-error=3600", staleFor1s, http.StatusOK},
			{"past its window", "max-age=60, stale-if-error=3600", staleFor2h, http.StatusBadGateway},
			{"must-revalidate", "max-age=60, stale-if-error=3600, must-revalidate", staleFor1s, http.StatusGatewayTimeout},
			{"proxy-revalidate", "max-age=60, stale-if-error=3600, proxy-revalidate", staleFor1s, http.StatusGatewayTimeout},
		} {
			t.Run(trouble+", "+s.name, func(t *testing.T) {
				c := newClient(t, cluster)
				path := "/c8/" + http.CanonicalHeaderKey(trouble[:3]) + "/" + s.name[:4]
				cluster.Origin.On(path, text("stale", "Cache-Control: "+s.control, s.age, `Etag: "1"`))
				if r := c.get(0, path); r.body != "stale" {
					t.Fatalf("the first answer is %v", r)
				}
				cluster.Origin.On(path, script)
				r, err := c.ask(t.Context(), 0, http.MethodGet, path)
				switch {
				case s.status == http.StatusOK:
					if err != nil || r.status != http.StatusOK || r.body != "stale" {
						t.Errorf("got %v, %v, want the stale answer", r, err)
					}
				case err != nil || r.status != s.status && (r.status != http.StatusServiceUnavailable || trouble != "unavailable"):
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
	for range crowdSize { // the origin does not answer until release is closed
		if r := c.get(0, path); r.body != "stale" {
			t.Errorf("got %v, want the stale answer at once", r)
		}
	}
	close(release)
	testkit.WaitFor(c.t, maxWait, "the new response arrived", func() bool { return c.get(0, path).body == "fresh" })
	if n := cluster.Origin.Fetches(path) - before; n != 1 {
		t.Errorf("%d requests to the origin for one refresh", n)
	}
}
