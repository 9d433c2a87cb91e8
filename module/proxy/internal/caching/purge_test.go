package caching

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"klatch/internal/purge"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/purgerequest"
)

// taggedSite returns a proxy whose origin has the given pages, each with one optional field, and a function that sends
// a request and returns the pages that are no longer hits.
func taggedSite(t *testing.T, pages map[string]string) (
	p *testProxy, missesAfter func(request string, fields ...string) (status int, body, misses string),
) {
	p = newLocalProxy(t, func(r *http.Request) *http.Response {
		if r.Method != http.MethodGet {
			t.Errorf("%s reached the origin", r.Method)
		}
		fields := []string{"Cache-Control: max-age=3600"}
		if field := pages[r.URL.RequestURI()]; field != "" {
			fields = append(fields, field)
		}
		return localResponse(http.StatusOK, nil, fields...)
	})
	misses := func() (found []string) {
		for page := range pages {
			if !strings.Contains(send(p, http.MethodGet, page).Header().Get("Cache-Status"), "hit") {
				found = append(found, page)
			}
		}
		slices.Sort(found)
		return found
	}
	return p, func(request string, fields ...string) (int, string, string) {
		misses()
		method, target, _ := strings.Cut(request, " ")
		reply := send(p, method, target, fields...)
		return reply.Code, reply.Body.String(), strings.Join(misses(), " ")
	}
}

var shopPages = map[string]string{
	"/": "", "/a*": "", "/shop/tea": "X-Cache-Tags: store,cat_p_1", "/shop/tea?x=1": "Xkey: p1 /books/1",
	"/shop/teapot": "X-Cache-Tags: store,cat_p_10", "/shopping": "Cache-Tags: node:1 config:system.site",
}

func TestPurgeRequestSelectsWhatPluginsMean(t *testing.T) {
	const (
		shop = "/shop/tea /shop/tea?x=1 /shop/teapot"
		all  = "/ /a* " + shop + " /shopping"
	)
	fos := func(fields ...string) []string { return append(fields, "X-Host: .*", "X-Content-Type: .*") }
	_, missesAfter := taggedSite(t, shopPages)
	for _, c := range []struct {
		request string
		fields  []string
		want    string
	}{
		{"PURGE /", nil, "/"},
		{"PURGE http://example.com", nil, "/"},
		{"PURGE /a%2A", nil, "/a*"},
		{"PURGE /shop/tea?x=1", []string{"X-Purge-Method: default", "X-Vc-Purge-Key: secret"}, "/shop/tea?x=1"},
		{"PURGE /shop/tea", []string{"X-Datadog-Tags: a=b", "Traceparent: 00", "Accept: */*"}, "/shop/tea"},
		{"PURGE /shop/tea$", nil, "/shop/tea"},
		{"PURGE /shop/tea?x=1$", nil, "/shop/tea?x=1"},
		{"PURGE /shop/tea?%78=%31", nil, "/shop/tea?x=1"},
		{"PURGE /purge/shop/tea?x=1", nil, "/shop/tea?x=1"},
		{"PURGE /purge/shop/*", nil, shop},
		{"PURGE /purge/", nil, "/"},
		{"PURGE /", []string{"Xkey: p1|cat_p_1"}, "/shop/tea /shop/tea?x=1"},
		{"PURGE /", []string{"Surrogate-Key: ^(p1|cat_p_1)$"}, "/shop/tea /shop/tea?x=1"},
		{"PURGE /.*", nil, all},
		{"PURGE /*", nil, all},
		{"PURGE /", []string{"X-Purge-Method: regex"}, all},
		{"PURGE /shop/.*", []string{"X-Purge-Method: regex"}, shop},
		{"PURGE /shop/te*", nil, shop},
		{"PURGE /shop/tea?*", nil, "/shop/tea /shop/tea?x=1"},
		{"BAN /shop/", nil, shop},
		{"PURGE /", []string{"X-Cache-Tags-Pattern: .*"}, all},
		{"PURGE /", []string{"X-Cache-Tags-Pattern: ((^|,)cat_p_1(,|$))|((^|,)cat_c_3(,|$))"}, "/shop/tea"},
		{"PURGE /", []string{"X-Purge-Method: tags", "X-Cache-Tags-Pattern: cat_p_10|x"}, "/shop/teapot"},
		{"BAN /", []string{"Cache-Tags: config:system.site"}, "/shopping"},
		{"BAN /", []string{"Purge-Cache-Tags: p1 node:1"}, "/shop/tea?x=1 /shopping"},
		{"BAN /", []string{`Cache-Tags: (^|\s)node:1(\s|$)|\bp1\b`}, "/shop/tea?x=1 /shopping"},
		{"BAN /", []string{`ApiPlatform-Ban-Regex: (/books/1|/books/2)($|\,)`}, "/shop/tea?x=1"},
		{"BAN /", fos("X-Url: .*", `X-Cache-Tags: (^|,)(node\:1|a\-b)(,|$)`), "/shopping"},
		{"BAN /", fos("X-Url: .*", `X-Cache-Tags: (node\:1)(,.+)?$`), "/shopping"},
		{"BAN /", fos("X-Url: .*"), all},
		{"BAN /", fos("X-Url: ^/shop/.*"), shop},
		{"BAN /", fos("X-Url: ^/shop"), all},
		{"BAN /", fos(`X-Url: ^/(shopping|shop/tea\?x=1)?$`), "/ /shop/tea?x=1 /shopping"},
		{"PURGEKEYS /", []string{"Xkey-Purge: p1 cat_p_1"}, "/shop/tea /shop/tea?x=1"},
		{"PURGETAGS /", []string{"X-Cache-Tags: p1,cat_p_1"}, "/shop/tea /shop/tea?x=1"},
		{"PURGE /shopping", []string{"Surrogate-Key: p1"}, "/shop/tea?x=1 /shopping"},
	} {
		if status, body, got := missesAfter(c.request, c.fields...); status != http.StatusOK || got != c.want {
			t.Errorf("%s %q = %d %s, purged %q, want %q", c.request, c.fields, status, body, got, c.want)
		}
	}
}

func TestPurgeRequestRefusesWhatItCannotDo(t *testing.T) {
	_, missesAfter := taggedSite(t, shopPages)
	for _, c := range []struct{ request, field, want string }{
		{`PURGE /([a-z0-9_\-]*?)sitemap([a-z0-9_\-]*)?\.xml`, "", "neither a URL"},
		{"PURGE /*.png", "", "neither a URL"},
		{"PURGE *", "", "neither a URL"},
		{"PURGE /shop/tea/?$", "", "neither a URL"},
		{"PURGE /shop/[a-z]+$", "", "neither a URL"},
		{"BAN /shop/[0-9]+", "", "neither a URL"},
		{"PURGE /", "X-Purge-Method: wildcard", "X-Purge-Method"},
		{"PURGE /", "X-Purge-Method: tags", "no tags"},
		{"PURGEKEYS /", "", "no tags"},
		{"PURGE /", "Surrogate-Key: ", "not a tag"},
		{"PURGE /", "Surrogate-Key: p1 cat_*", "not a tag"},
		{"PURGE /", "X-Cache-Tags-Pattern: store|cat_p_.*", "whole tags"},
		{"PURGE /", `X-Cache-Tags-Pattern: cat_p_\d+`, "whole tags"},
		{"PURGE /", "X-Cache-Tags-Pattern: (store", "whole tags"},
		{"PURGE /", "X-Cache-Tags-Pattern: store|", "whole tags"},
		{"PURGE /", "X-Cache-Tags-Pattern: .", "whole tags"},
		{"PURGE /", "X-Cache-Tags-Pattern: (?i)store", "whole tags"},
		{"PURGE /", "X-Cache-Tags-Pattern: p[^2]", "whole tags"},
		{"PURGE /", "X-Cache-Tags-Pattern: " + strings.Repeat("[0-9]", 50), "whole tags"},
		{"BAN /", `X-Url: \.png$`, "X-Url"},
		{"BAN /", "X-Url: /tea", "X-Url"},
		{"BAN /", "X-Url: ^/shop/.*/x", "X-Url"},
		{"BAN /", "X-Content-Type: image/png", "by type"},
		{"PURGE /", "X-Purge-Regex: .*", "X-Purge-Regex"},
		{"PURGE /", "X-Pool: a", "X-Pool"},
		{"BAN /", "X-Invalidate-Tag: a", "X-Invalidate-Tag"},
		{"FULLBAN /", "", "FULLBAN"},
		{"PURGEALL /", "", "PURGEALL"},
	} {
		status, body, got := missesAfter(c.request, slices.DeleteFunc([]string{c.field}, func(s string) bool {
			return s == ""
		})...)
		if status != http.StatusBadRequest || !strings.Contains(body, c.want) || got != "" {
			t.Errorf("%s %q = %d %s, purged %q, want 400 with %q", c.request, c.field, status, body, got, c.want)
		}
	}
}

func TestPurgeIgnoresEncodingOfQuery(t *testing.T) {
	spellings := []string{"/w?f%5Ba%5D=%C3%A9%20b", "/w?f%5ba%5d=%c3%a9+b", "/w?f[a]=%C3%A9+b"}
	pages := map[string]string{"/w?f[a]=%": ""}
	for _, page := range spellings {
		pages[page] = ""
	}
	_, missesAfter := taggedSite(t, pages)
	for _, page := range append([]string{"/w?f[a]=é+b"}, spellings...) {
		if _, _, got := missesAfter("PURGE " + page); got != strings.Join(spellings, " ") {
			t.Errorf("PURGE %s purged %q, want %q", page, got, spellings)
		}
	}
}

func TestPurgeRequestRefusesBody(t *testing.T) {
	for _, length := range []int64{2, -1} {
		r := httptest.NewRequest("PURGE", "/", strings.NewReader("{}"))
		r.ContentLength = length
		if _, err := purgerequest.Parse(r); !errors.Is(err, purge.ErrSelector) {
			t.Errorf("ParseRequest with ContentLength %d = %v, want ErrSelector", length, err)
		}
	}
}

func TestPurgeMethodsObeyPurgeFrom(t *testing.T) {
	p, missesAfter := taggedSite(t, shopPages)
	refused := func(fields ...string) {
		for _, method := range []string{"PURGE", "SOFTPURGE", "BAN", "PURGEKEYS", "URIBAN"} {
			if status, _, got := missesAfter(method+" /*", fields...); status != http.StatusForbidden || got != "" {
				t.Errorf("%s %q = %d, purged %q, want 403", method, fields, status, got)
			}
		}
	}
	refused("X-Forwarded-For: 9.9.9.9")
	p.opts.Purgers = nil
	refused()
}

func TestPurgeRequestFindsTagsInEveryField(t *testing.T) {
	pages := map[string]string{}
	for _, name := range httpcache.TagFields() {
		pages["/comma/"+name], pages["/space/"+name] = name+": a,red, b", name+": a red b"
	}
	_, missesAfter := taggedSite(t, pages)
	many := "Xkey: red"
	for i := range purge.MaxScopes { // these sort before red, which needs a second write
		many += fmt.Sprint(" ", i)
	}
	if _, _, got := missesAfter("PURGE /", many); len(strings.Fields(got)) != len(pages) {
		t.Errorf("purged %q, want all %d pages", got, len(pages))
	}
}

func TestPurgeRequestIsSoftOnlyOnRequest(t *testing.T) {
	for _, c := range []struct{ method, field, want string }{
		{"SOFTPURGE", "Accept: */*", "soft:url:/"},
		{"PURGE", "Fastly-Soft-Purge: 1", "soft:url:/"},
		{"PURGE", "Fastly-Soft-Purge: 0", "url:/"},
		{"PURGEKEYS", "Xkey-Softpurge: a", "soft:tag:a"},
	} {
		r := &http.Request{Method: c.method, URL: &url.URL{Path: "/"}, Header: http.Header{}}
		set(r.Header, c.field)
		if got, err := requestedScopes(r, &Site{}); err != nil || !slices.Equal(got, []string{c.want}) {
			t.Errorf("%s with %s = %q, %v, want %q", c.method, c.field, got, err, c.want)
		}
	}
}
