package caching

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The origin admits a member by a cookie, or by something that the cache does not recognize as a credential.
func TestNextJSPresetLetsMiddlewareSeeEveryRequest(t *testing.T) {
	controls := []string{"s-maxage=31536000", "s-maxage=60, stale-while-revalidate=31535940", "public, max-age=0"}
	for _, control := range controls {
		for _, member := range []string{"Cookie: member=ann", "Accept-Language: de"} {
			t.Run(control+"/"+member, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testGuardedPage(t, control, member) })
			})
		}
	}
}

func testGuardedPage(t *testing.T, control, member string) {
	var seen atomic.Int64
	nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
		seen.Add(1)
		time.Sleep(time.Millisecond)
		if r.Header["Crash"] != nil {
			panic(http.ErrAbortHandler)
		}
		if name, _, _ := strings.Cut(member, ":"); r.Header[name] == nil {
			http.Redirect(w, r, "/login", http.StatusTemporaryRedirect)
			return
		}
		set(w.Header(), "Cache-Control: "+control, `Etag: "1"`)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader("secret"))
	})
	for _, p := range nodes {
		setRules(t, p, "- preset: nextjs")
	}
	visit := func(p *testProxy, field string) {
		if got := send(p, http.MethodGet, "/members", field); (got.Body.String() == "secret") != (field == member) {
			t.Errorf("%s: got %d %q, want the page for members only", field, got.Code, got.Body)
		}
	}
	for range 2 {
		var requests sync.WaitGroup
		for _, p := range nodes {
			for _, field := range []string{member, member, "Accept: */*", "Cache-Control: max-stale"} {
				requests.Go(func() { visit(p, field) })
				synctest.Wait()
			}
		}
		requests.Wait()
		if got := seen.Swap(0); got != 12 {
			t.Errorf("the origin saw %d requests, want all 12", got)
		}
	}
	for _, guest := range []string{"Cache-Control: only-if-cached, max-stale", "Crash: 1"} {
		visit(nodes["n1"], member)
		visit(nodes["n1"], guest)
	}
}

// Middleware can choose a page or add a field by the visitor's address or country, which no validator reflects.
func TestNextJSPresetSharesNothingThroughRevalidation(t *testing.T) {
	for _, validator := range []string{`Etag: "1"`, "Last-Modified: Fri, 01 Jan 1999 00:00:00 GMT"} {
		synctest.Test(t, func(t *testing.T) {
			p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
				set(w.Header(), "Cache-Control: s-maxage=31536000", validator)
				w.Header()["Office"] = r.Header["Office"]
				if isConditional(r.Header) {
					w.WriteHeader(http.StatusNotModified)
					return
				}
				fmt.Fprint(w, r.Header.Get("Office"))
			})
			setRules(t, p, "- preset: nextjs")
			for _, fields := range [][]string{{"Office: secret"}, nil} {
				reply := send(p, http.MethodGet, "/staff", fields...)
				synctest.Wait()
				if got := fmt.Sprint(reply.Header(), reply.Body); strings.Contains(got, "secret") != (fields != nil) {
					t.Errorf("%q: got %s, want the secret for the office only", fields, got)
				}
			}
		})
	}
}

func TestNextJSPresetCachesAssetsAndPublicPaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, "[{preset: nextjs}, {match: {path: /news}, max-ttl: 1m}]",
			"Cache-Control: s-maxage=3600, stale-while-revalidate=31532400", `Etag: "1"`)
		s.miss("/news")
		s.hit("/news", "Cookie: member=ann")
		time.Sleep(2 * time.Minute)
		s.miss("/news")
		s.miss("/price", "Cookie: member=ann")
		s.wantBody(s.miss("/price"), "/price")
		if got := s.miss("/price", `If-None-Match: "1"`).Code; got != http.StatusNotModified {
			t.Errorf("status of a revalidation = %d, want 304", got)
		}
		s.miss("/_next/static/rewritten.js")
		s.miss("/_next/static/rewritten.js")

		s.fields = []string{"Cache-Control: public, max-age=31536000, immutable"}
		s.wantBody(s.miss("/_next/static/a.js", "Cookie: member=ann"), "/_next/static/a.js member=ann")
		s.hit("/_next/static/a.js")
	})
}

func TestTrackingPresetKeepsParametersInRedirects(t *testing.T) {
	for location, want := range map[string]string{ // @ stands for the client's parameters
		"/tea/":                          "/tea/?@",
		"green?b=%2F&a=1#top":            "green?b=%2F&a=1&@#top",
		"https://WWW.shop.example:8443/": "https://WWW.shop.example:8443/?@",
		"https://new.example/tea?a=1":    "https://new.example/tea?a=1&@",
		"/?utm_term=own&gclid=own":       "/?utm_term=own&gclid=own",
		"//other.example/":               "//other.example/",
		"https://cdn.example/tea?sig=1":  "https://cdn.example/tea?sig=1",
		"tel:123":                        "tel:123",
	} {
		for control, fetches := range map[string]int64{"max-age=60": 1, "no-store": 7} {
			synctest.Test(t, func(t *testing.T) {
				var seen atomic.Int64
				p := newLocalProxy(t, func(*http.Request) *http.Response {
					seen.Add(1)
					time.Sleep(time.Millisecond)
					return localResponse(http.StatusFound, nil, "Location: "+location, "Cache-Control: "+control)
				})
				setRules(t, p, "- preset: tracking")
				expect := func(query, want string) {
					reply := send(p, http.MethodGet, "http://shop.example/tea?"+query)
					if got := reply.Header().Get("Location"); got != want {
						t.Errorf("%s, %s: Location = %q, want %q", query, control, got, want)
					}
				}
				for round := range 2 { // a shared miss, then hits
					var requests sync.WaitGroup
					for client := range 3 {
						own := fmt.Sprintf("gclid=%d&utm_term=a%%26%d", client, round)
						requests.Go(func() { expect(own+"&a=1", strings.Replace(want, "@", own, 1)) })
					}
					requests.Wait()
				}
				expect("a=1", location)
				if got := seen.Load(); got != fetches {
					t.Errorf("%s: the origin saw %d requests, want %d", control, got, fetches)
				}
			})
		}
	}
}
