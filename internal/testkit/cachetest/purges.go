package cachetest

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// tagPurge (C4) checks that purging a tag removes exactly the tagged paths from every node.
func tagPurge(t *testing.T, cluster *Cluster) {
	const paths = 1000
	c := newClient(t, cluster)
	tags := func(i int) []string {
		return []string{fmt.Sprint("mod2-", i%2), fmt.Sprint("mod5-", i%5), fmt.Sprint("of-", i)}
	}
	cluster.Origin.On("/c4/", func(w http.ResponseWriter, r *http.Request) {
		var i int
		if _, err := fmt.Sscanf(r.URL.Path, "/c4/%d", &i); err != nil {
			t.Error(err)
		}
		// Use a mix of Surrogate-Key and Cache-Tag.
		field := "Surrogate-Key: " + strings.Join(tags(i), " ")
		if i%3 == 0 {
			field = "Cache-Tag: " + strings.Join(tags(i), ", ")
		}
		text("tagged", "Cache-Control: max-age=600", field)(w, r)
	})
	for i := range paths {
		c.everywhere(func(node int) { c.get(node, fmt.Sprint("/c4/", i)) })
	}
	c.purge(0, map[string]any{"tags": []string{"mod5-3"}})
	wrong := 0
	for i := range paths {
		c.everywhere(func(node int) {
			if r := c.get(node, fmt.Sprint("/c4/", i)); r.hit() != (i%5 != 3) {
				wrong++
			}
		})
	}
	if wrong > 0 {
		t.Errorf("%d of %d responses were purged hits or unpurged misses, want 0", wrong, 3*paths)
	}
	logDelays(c)
}

// logDelays logs the latency until all nodes confirm a purge.
func logDelays(c *client) {
	const purges = 200
	delays := make([]time.Duration, purges)
	for i := range delays {
		began := time.Now()
		c.purge(i%3, map[string]any{"tags": []string{fmt.Sprint("of-", i)}})
		delays[i] = time.Since(began)
	}
	slices.Sort(delays)
	c.t.Logf("%d purges, until all nodes have confirmed: median %v, 99th percentile %v",
		purges, delays[purges/2], delays[purges*99/100])
}

// prefixPurge checks that a prefix purge removes exactly the path and its subtree.
func prefixPurge(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	cluster.Origin.On("/p/", text("x", "Cache-Control: max-age=60"))
	purged := map[string]bool{
		"/p/a/b": true, "/p/a/b?q=1": true, "/p/a/b/": true, "/p/a/%62/c": true, "/p/a/bc": false, "/p/a": false,
		"/p/b": false,
	}
	for path := range purged {
		c.warm(path)
	}
	c.purge(1, map[string]any{"prefix": "/p/a/b"})
	for path, dead := range purged {
		c.everywhere(func(node int) {
			if r := c.get(node, path); r.hit() == dead {
				t.Errorf("%s after the purge of /p/a/b: node %d returned %v", path, node, r)
			}
		})
	}
}

// softPurge checks that after a soft purge each node serves stale once and refreshes in the background.
func softPurge(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	const path = "/soft"
	cluster.Origin.On(path, text("old", "Cache-Control: max-age=600, stale-while-revalidate=600", "Cache-Tag: soft"))
	c.warm(path)
	cluster.Origin.On(path, text("new", "Cache-Control: max-age=600, stale-while-revalidate=600", "Cache-Tag: soft"))
	c.purge(0, map[string]any{"tags": []string{"soft"}, "soft": true})
	c.everywhere(func(node int) {
		if r := c.get(node, path); r.body != "old" || !r.hit() {
			t.Errorf("right after the purge: node %d returned %v", node, r)
		}
		testkit.WaitFor(c.t, maxWait, "the new response arrived", func() bool {
			return c.get(node, path).body == "new"
		})
	})
}

// writes (C5) checks that a successful write through any node invalidates its URL, Location and Content-Location on all
// nodes before it is acknowledged. A failed write invalidates nothing.
func writes(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	var content atomic.Int64
	for _, path := range []string{"/c5/target", "/c5/located", "/c5/content", "/c5/foreign"} {
		cluster.Origin.On(path, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				text(fmt.Sprint(content.Load()), "Cache-Control: max-age=600")(w, r)
				return
			}
			content.Add(1)
			w.Header().Set("Location", "/c5/located")
			w.Header().Set("Content-Location", "http://"+host+"/c5/content")
			if r.Header.Get("Elsewhere") != "" {
				w.Header().Set("Location", "http://other.example/c5/foreign")
				w.Header().Del("Content-Location")
			}
			if r.Header.Get("Fail") != "" {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
	}
	for i, method := range []string{
		http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodPatch, "FROBNICATE",
	} {
		for _, w := range []struct {
			field string
			dead  []string
		}{
			{field: "Fail: yes"},
			{field: "Elsewhere: yes", dead: []string{"/c5/target"}},
			{field: "Plain: yes", dead: []string{"/c5/target", "/c5/located", "/c5/content"}},
		} {
			for _, path := range []string{"/c5/target", "/c5/located", "/c5/content", "/c5/foreign"} {
				c.warm(path)
			}
			if r := c.do(i%3, method, "/c5/target", w.field); strings.Contains(r.String(), "unconfirmed") {
				t.Logf("%s with %s on node %d: %v", method, w.field, i%3, r)
				time.Sleep(maxLag)
			}
			for _, path := range []string{"/c5/target", "/c5/located", "/c5/content", "/c5/foreign"} {
				dead := strings.Contains(strings.Join(w.dead, " "), path)
				c.everywhere(func(node int) {
					r := c.get(node, path)
					if current := r.body == fmt.Sprint(content.Load()); r.hit() == dead || dead && !current {
						t.Errorf("%s with %s on node %d: GET %s on node %d returned %v",
							method, w.field, i%3, path, node, r)
					}
				})
			}
		}
	}
}

// variants (C6) checks that variants are cached separately, that equivalent field values select the same variant, and
// that purging the URL removes them all.
func variants(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	const path = "/c6"
	cluster.Origin.On(path, func(w http.ResponseWriter, r *http.Request) {
		text(r.Header.Get("Accept-Charset")+" "+r.Header.Get("Accept-Language"), "Cache-Control: max-age=600",
			"Vary: accept-charset", "Vary: Accept-Language")(w, r)
	})
	var all [][]string
	for _, charset := range []string{"utf-8", "utf-16", "iso-8859-1"} {
		for _, language := range []string{"de", "en"} {
			all = append(all, []string{"Accept-Charset: " + charset, "Accept-Language: " + language})
		}
	}
	for _, fields := range all {
		c.warm(path, fields...)
	}
	for _, fields := range all {
		c.everywhere(func(node int) {
			want := strings.TrimPrefix(fields[0], "Accept-Charset: ") + " " +
				strings.TrimPrefix(fields[1], "Accept-Language: ")
			r := c.get(node, path, strings.ToUpper(fields[1]), strings.ToLower(fields[0]))
			if !r.hit() || r.body != want {
				t.Errorf("%v, spelled differently: node %d returned %v", fields, node, r)
			}
		})
	}
	c.purge(2, map[string]any{"urls": []string{path}})
	for _, fields := range all {
		c.everywhere(func(node int) {
			before := cluster.Origin.Fetches(path)
			if r := c.get(node, path, fields...); r.hit() {
				t.Errorf("%v after the purge: node %d returned %v", fields, node, r)
			}
			if after := cluster.Origin.Fetches(path); node == 0 && after == before {
				t.Errorf("%v after the purge: the origin was not contacted", fields)
			}
		})
	}
	for i, vary := range []string{"*", "Accept, *", "*, Accept", "Accept,*,Cookie"} {
		path := fmt.Sprint("/c6/any/", i)
		cluster.Origin.On(path, text("x", "Cache-Control: max-age=600", "Vary: "+vary))
		c.get(0, path)
		if r := c.get(0, path); r.hit() {
			t.Errorf("Vary: %s is reused: %v", vary, r)
		}
	}
}
