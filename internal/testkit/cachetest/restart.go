package cachetest

import (
	"net/http"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// restart (C10) checks that a restarted node serves from its disk, except for a response purged while it was down.
func restart(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	large := strings.Repeat("0123456789abcdef", 200<<10) // 3.2 MB: too large to share between peers
	cluster.Origin.On("/c10/", func(w http.ResponseWriter, r *http.Request) {
		body := r.URL.Path
		if r.URL.Path == "/c10/large" {
			body = large
		}
		text(body, "Cache-Control: max-age=600", "Vary: Accept-Language")(w, r)
	})
	kept := []string{"/c10/a", "/c10/b", "/c10/large"}
	for _, path := range append(kept, "/c10/purged") {
		c.warm(path)
	}
	testkit.WaitFor(c.t, maxWait, "all responses with hits were on the disk", func() bool {
		return strings.Contains(c.metrics(1), `klatch_http_cache_disk_bytes{state="waiting"} 0`)
	})
	cluster.Kill(1)
	c.purgeOnce(0, map[string]any{"urls": []string{"/c10/purged"}})
	cluster.Start(1)
	for _, path := range kept {
		before := cluster.Origin.Fetches(path)
		r := c.get(1, path)
		if want := path; path != "/c10/large" && r.body != want || path == "/c10/large" && r.body != large {
			t.Errorf("%s after the restart: %v", path, r)
		}
		if n := cluster.Origin.Fetches(path) - before; n != 0 {
			t.Errorf("%s after the restart: %d requests to the origin", path, n)
		}
	}
	before := cluster.Origin.Fetches("/c10/purged")
	if r := c.get(1, "/c10/purged"); r.status != http.StatusOK || cluster.Origin.Fetches("/c10/purged") == before {
		t.Errorf("the purged response is back: %v", r)
	}
}
