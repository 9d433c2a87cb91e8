package caching

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
)

const namedRules = `
- {name: secret-members, match: {cookie: member}, bypass: true}
- {name: secret-guests, match: {cookie: member=guest}, bypass: false}
- {name: secret-drafts, match: {response-header: Draft}, max-ttl: 0s}
`

func explain(t *testing.T, p *testProxy, fields ...string) (e Explanation) {
	t.Helper()
	reply := send(p, methodExplain, textURL, fields...)
	if err := json.Unmarshal(reply.Body.Bytes(), &e); err != nil || reply.Header().Get("Cache-Control") != "no-store" {
		t.Fatalf("got %d %v %s, want JSON with no-store", reply.Code, reply.Header(), reply.Body)
	}
	return e
}

// Each request and response has the reason that it causes by itself. All pairs are compared with what the proxy does.
func TestExplanationPredictsTheCache(t *testing.T) {
	requests := map[string]string{
		"Accept: */*":             "",
		"Range: bytes=0-1":        "",
		"Cookie: member=guest":    "credentials",
		"Cookie: member=ann":      "rule 1 (secret-members)",
		"Authorization: a":        "credentials",
		"Cache-Control: no-store": "request-no-store",
		"Upgrade: websocket":      "unusual-request",
	}
	responses := map[string]string{
		"": "",
		"Cache-Control: public, max-age=0, stale-while-revalidate=9": "",
		"Cache-Control: public, max-age=60":                          "",
		"Cache-Control: public":                                      "no-lifetime",
		"Cache-Control: public, no-cache":                            "no-cache",
		"Cache-Control: private":                                     "private",
		"Set-Cookie: a=1":                                            "set-cookie",
		"Vary: *":                                                    "vary-any",
		"Draft: 1":                                                   "rule 3 (secret-drafts)",
	}
	for request, byRequest := range requests {
		for response, byResponse := range responses {
			synctest.Test(t, func(t *testing.T) {
				p := newSimulatedProxy(t, plainOrigin(response))
				setRules(t, p, namedRules)
				explain(t, p, request) // must store nothing
				before := explain(t, p, request)
				send(p, http.MethodGet, textURL, request)
				after := explain(t, p, request)
				header := fmt.Sprint(send(p, http.MethodGet, textURL, request).Header())
				synctest.Wait()

				hit := strings.Contains(header, "; hit")
				if hit != (before.Result == resultCacheable) || hit != (after.Result == resultCached) {
					t.Errorf("%q, %q: got %+v and then %+v, but hit = %t", request, response, before, after, hit)
				}
				got := cmp.Or(before.Rule, before.Reason)
				if !hit && (got == "" || got != byRequest && got != byResponse) {
					t.Errorf("%q, %q: reason = %q, want %q or %q", request, response, got, byRequest, byResponse)
				}
				if strings.Contains(header, "secret") || strings.Contains(header, "detail") {
					t.Errorf("%q, %q: a visitor got %s, want no explanation", request, response, header)
				}
			})
		}
	}
}

func TestExplanationMeasuresBodyOfUnknownLength(t *testing.T) {
	p := newProxy(t, cacheable(textPage), func(o *Options) { o.MaxObject = len(textPage) - 1 })
	if got := explain(t, p); got.Reason != "too-large" {
		t.Errorf("got %+v, want too-large", got)
	}
}

func TestExplanationIsOnlyForPurgers(t *testing.T) {
	p := newProxy(t, plainOrigin())
	wantRefusal := func(fields ...string) {
		if got := send(p, methodExplain, textURL, fields...); got.Code != http.StatusForbidden {
			t.Errorf("%q: got %d %s, want 403", fields, got.Code, got.Body)
		}
	}
	for _, proxied := range []string{"Via: 1.1 cache", "X-Forwarded-For: 127.0.0.1", "Forwarded: for=127.0.0.1"} {
		wantRefusal(proxied)
	}
	p.opts.Purgers = nil
	wantRefusal()
}

func TestExplanationSendsTheHeaderOfAMiss(t *testing.T) {
	headers := make(chan string, 2)
	p := newProxy(t, func(_ http.ResponseWriter, r *http.Request) { headers <- fmt.Sprint(r.Header) })
	fields := []string{"Connection: X-Forwarded-For", "Proxy-Authorization: a", "Keep-Alive: 1", "Accept: */*"}
	explain(t, p, fields...)
	send(p, http.MethodGet, textURL, fields...)
	if got, want := <-headers, <-headers; got != want {
		t.Errorf("the origin got %s, want %s", got, want)
	}
}
