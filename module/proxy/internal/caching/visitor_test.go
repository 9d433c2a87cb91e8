package caching

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// The fields stay in the stored response, so that a purge by tag also reaches a peer's copy.
func TestProxyWithholdsFieldsMeantForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := []string{"Surrogate-Key", "Cache-Tag", "Klatch-Cache-Control"}
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, _ *http.Request) {
			set(w.Header(), "Surrogate-Key: a", "Cache-Tag: b", "Klatch-Cache-Control: max-age=60",
				"CDN-Cache-Control: max-age=5", `ETag: "1"`)
		})
		for _, node := range []string{"n1", "n1", "n2", "n2"} {
			for _, field := range []string{"Accept: */*", `If-None-Match: "1"`, "Range: bytes=0-", "Upgrade: x"} {
				for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodOptions} {
					got := send(nodes[node], method, "http://shop.example/", field).Header()
					for _, name := range own {
						if got[name] != nil {
							t.Errorf("%s with %s on %s: got %s, want none", method, field, node, name)
						}
					}
					if got.Get("CDN-Cache-Control") == "" {
						t.Errorf("%s with %s on %s: CDN-Cache-Control is missing", method, field, node)
					}
				}
			}
		}
		tags := nodes["n2"].cache.memory.get(cacheKey{"shop", "http://shop.example/"}).objects[0].Tags
		if len(tags) != 2 {
			t.Errorf("tags of the peer's copy = %q, want a and b", tags)
		}
	})
}

func TestProxyErrorsAdviseOnlyTheLog(t *testing.T) {
	for _, c := range []struct {
		field  string
		noSite bool
		status int
		advice string
	}{
		{"X-Fail: 1", false, http.StatusBadGateway, "--origin"},
		{"X-Hang: 1", false, http.StatusGatewayTimeout, "--origin.timeout"},
		{"Via: " + strings.Repeat("1.1 klatch-n1,", maxVisits), false, http.StatusLoopDetected, "--origin"},
		{"X-Any: 1", true, http.StatusMisdirectedRequest, "--origin"},
	} {
		for _, accept := range []string{"text/html", "application/problem+json"} {
			synctest.Test(t, func(t *testing.T) {
				core, logs := observer.New(zap.InfoLevel)
				p := newSimulatedProxy(t, func(_ http.ResponseWriter, r *http.Request) {
					if r.Header["X-Hang"] != nil {
						<-r.Context().Done()
					}
					panic(http.ErrAbortHandler)
				}, func(o *Options) { o.Logger = zap.New(core) })
				if c.noSite {
					p.siteOf = func(*http.Request) *Site { return &Site{} }
				}
				reply := send(p, http.MethodGet, "http://shop.example/", c.field, "Accept: "+accept)
				kind, body := reply.Header().Get("Content-Type"), reply.Body.String()
				if reply.Code != c.status || !strings.HasPrefix(kind, accept) ||
					strings.Contains(body, "--") || strings.Contains(body, "node") {
					t.Errorf("got %d %s %s, want %d %s without internals", reply.Code, kind, body, c.status, accept)
				}
				if logged := fmt.Sprint(logs.All()); !strings.Contains(logged, c.advice) {
					t.Errorf("status %d: log = %s, want advice with %s", c.status, logged, c.advice)
				}
			})
		}
	}
}
