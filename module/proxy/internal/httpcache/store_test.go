package httpcache

import (
	"net/http"
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestStore(t *testing.T) {
	const max = "Cache-Control: max-age=60"
	for _, test := range []struct {
		section  string
		request  []string
		status   int
		response []string
		reason   string // expected Storage.Reason; empty if stored
		shared   bool
	}{
		{"9111 3: explicit lifetime", nil, 200, []string{max}, "", true},
		{"9111 3: an unknown final status with an explicit lifetime", nil, 299, []string{max}, "", true},
		{"9111 3: an error that all requests for the URL get", nil, 410, []string{"Expires: {+60}"}, "", true},
		{"9111 3: a status that allows a heuristic lifetime", nil, 404, []string{"Last-Modified: {-600}"}, "", true},
		{
			"9111 3: a status that needs an explicit lifetime", nil, 302, []string{"Last-Modified: {-600}"}, "status",
			false,
		},
		{
			"9111 3: the same status with public", nil, 302, []string{"Last-Modified: {-600}", "Cache-Control: public"},
			"", true,
		},
		{"9111 3: neither a lifetime nor a validator", nil, 200, nil, "no-lifetime", false},
		{"9111 3: a validator without a lifetime", nil, 200, []string{`ETag: "a"`}, "", false},
		{"9111 3.3: a part of the body", nil, 206, []string{max, "Content-Range: bytes 0-1/5"}, "partial", false},
		{"9111 4.3.4: a 304 on its own", nil, 304, []string{max}, "request-status", false},
		{
			"9110 15.5.13: an error about a condition", []string{`If-Match: "x"`}, 412, []string{max}, "request-status",
			false,
		},
		{
			"9110 15.5.17: an error about a range", []string{"Range: bytes=9-"}, 416, []string{max}, "request-status",
			false,
		},
		{"6585 4: an error about one client", nil, 429, []string{max}, "request-status", false},
		{"6585 5: an error about the header of one request", nil, 431, []string{max}, "request-status", false},
		{
			"9111 5.2.1.5: no-store of the request", []string{"Cache-Control: no-store"}, 200, []string{max},
			"request-no-store", false,
		},
		{"9111 5.2.2.5: no-store", nil, 200, []string{"Cache-Control: max-age=60, No-Store"}, "no-store", false},
		{
			"9111 5.2.2.5: no-store with an argument", nil, 200, []string{"Cache-Control: no-store=x, max-age=60"},
			"no-store", false,
		},
		{
			"9111 5.2.2.4: no-cache without a validator", nil, 200, []string{"Cache-Control: max-age=60, no-cache"},
			"no-cache", false,
		},
		{
			"9111 5.2.2.4: no-cache with a validator", nil, 200,
			[]string{"Cache-Control: max-age=60, no-cache", `ETag: "a"`}, "", false,
		},
		{"9111 5.2.2.7: private", nil, 200, []string{"Cache-Control: private, max-age=60"}, "private", false},
		{"9111 5.2.2.7: private fields", nil, 200, []string{`Cache-Control: private="x-user", max-age=60`}, "", true},
		{
			"9111 5.2.2.7: private, and private fields", nil, 200,
			[]string{`Cache-Control: private, private="x-user", max-age=60`}, "private", false,
		},
		{
			"9111 5.2.2.3: must-understand undoes no-store", nil, 200,
			[]string{"Cache-Control: max-age=60, must-understand, no-store"}, "", true,
		},
		{
			"9111 5.2.2.3: must-understand, not understood", nil, 299,
			[]string{"Cache-Control: max-age=60, must-understand"}, "status", false,
		},
		{"9111 4.1: Vary: *", nil, 200, []string{max, "Vary: Accept, *"}, "vary-any", false},
		{"9111 7.3: a cookie is for one client", nil, 200, []string{max, "Set-Cookie: a=b"}, "set-cookie", false},
		{
			"9111 7.3: withholding the cookie does not make the page public", nil, 200,
			[]string{`Cache-Control: max-age=60, no-cache="set-cookie"`, "Set-Cookie: a=b"}, "set-cookie", false,
		},
		{
			"9111 7.3: the origin addresses shared caches", nil, 200,
			[]string{"Cache-Control: s-maxage=60", "Set-Cookie: a=b"}, "", true,
		},
		{
			"9111 7.3: the origin addresses shared caches", nil, 200,
			[]string{"CDN-Cache-Control: max-age=60", "Set-Cookie: a=b"}, "", true,
		},
	} {
		t.Run(test.section, func(t *testing.T) {
			x := got(test.status, test.response...)
			x.Request = fields(test.request...)
			storage := New(Options{}).Store(x)
			if storage.Reason != test.reason || (storage.Response == nil) != (test.reason != "") {
				t.Errorf("%d %q: reason %q, stored %t; want %q",
					test.status, test.response, storage.Reason, storage.Response != nil, test.reason)
			}
			if storage.Shared != test.shared {
				t.Errorf("%d %q: shared %t, want %t", test.status, test.response, storage.Shared, test.shared)
			}
		})
	}
}

func TestStoreOnlyGet(t *testing.T) {
	for _, method := range []string{"HEAD", "POST", "PUT", "OPTIONS", "QUERY"} {
		x := got(200, "Cache-Control: max-age=60, public")
		x.Method = method
		if storage := New(Options{}).Store(x); storage.Response != nil || storage.HitForMiss {
			t.Errorf("Store(%s) = %+v, want nothing stored and no hit-for-miss", method, storage)
		}
	}
}

func TestHitForMiss(t *testing.T) {
	for _, test := range []struct {
		response []string
		pass     bool
	}{
		{[]string{"Cache-Control: private"}, true},
		{[]string{"Cache-Control: max-age=0", `ETag: "a"`}, true},
		{[]string{"Cache-Control: max-age=60"}, false},
	} {
		if storage := New(Options{}).Store(got(200, test.response...)); storage.HitForMiss != test.pass {
			t.Errorf("%q: hit-for-miss %t", test.response, storage.HitForMiss)
		}
	}
}

// ErrorLifetime caps the lifetime that the origin sets on an error.
func TestStoreHonorsErrorLifetime(t *testing.T) {
	p := New(Options{ErrorLifetime: 10 * time.Second})
	for _, test := range []struct {
		status int
		fields []string
		want   time.Duration // 0 if the error is not stored
	}{
		{503, []string{"Cache-Control: max-age=3600", `ETag: "a"`}, 10 * time.Second},
		{400, []string{"Expires: {+5}"}, 5 * time.Second},
		{503, nil, 0},
		{599, []string{"Cache-Control: max-age=60, must-understand"}, 0},
		{404, []string{"Cache-Control: max-age=3600"}, time.Hour},
	} {
		var ttl time.Duration
		if r := p.Store(got(test.status, test.fields...)).Response; r != nil {
			ttl = r.TTL(noon)
			if AboutRequest(test.status) && p.OnError(nil, r, 0, noon.Add(11*time.Second)) == Use {
				t.Errorf("%d %q is served stale after ErrorLifetime", test.status, test.fields)
			}
		}
		if ttl != test.want {
			t.Errorf("%d %q is fresh for %s, want %s", test.status, test.fields, ttl, test.want)
		}
	}
}

// See RFC 9111, section 3.1.
func TestStoreStripsFields(t *testing.T) {
	x := got(200,
		`Cache-Control: max-age=60, no-cache="X-Fresh, x-new", private="x-user"`, "Connection: X-Hop, close",
		"Keep-Alive: 1",
		"Proxy-Authenticate: Basic", "Proxy-Authentication-Info: x", "Transfer-Encoding: chunked", "Upgrade: h2c",
		"TE: gzip",
		"X-Fresh: 1", "X-New: 1", "X-User: 1", "X-Hop: 1", "X-Kept: 1", "Date: {+0}")
	before := x.Header.Clone()
	r := New(Options{}).Store(x).Response
	var names []string
	for name := range r.Header {
		names = append(names, name)
	}
	slices.Sort(names)
	if want := []string{"Cache-Control", "Date", "X-Kept"}; !slices.Equal(names, want) {
		t.Errorf("stored %q, want %q", names, want)
	}
	if !reflect.DeepEqual(x.Header, before) {
		t.Error("Store modified the response header")
	}
}

func TestRestoreRoundTrip(t *testing.T) {
	p := New(Options{})
	x := got(200, "Cache-Control: public, max-age=60, stale-while-revalidate=5", "Vary: Accept", `ETag: "a"`,
		"Last-Modified: {-60}",
		`Cache-Groups: "g", "h"`, "Surrogate-Key: one two", "Cache-Tag: three,four", "Age: 7")
	x.Request = fields("Accept: text/html", "Cookie: secret=1")
	r := p.Store(x).Response
	restored := p.Restore(Head{Status: r.Status, Header: r.Header, Selecting: r.Selecting, Requested: r.Requested,
		Received: r.Received})
	slices.SortFunc(r.fields, func(a, b field) int { return len(a.name) - len(b.name) })
	restored.fields = r.fields // field order is random
	if !reflect.DeepEqual(r, restored) {
		t.Errorf("restored\n%+v, stored\n%+v", restored, r)
	}
	if want := []string{"one", "two", "three", "four"}; !slices.Equal(r.Tags, want) {
		t.Errorf("tags %q, want %q", r.Tags, want)
	}
	if want := []string{"g", "h"}; !slices.Equal(r.Groups, want) {
		t.Errorf("groups %q, want %q", r.Groups, want)
	}
	if want := (http.Header{"Accept": {"text/html"}}); !reflect.DeepEqual(r.Selecting, want) {
		t.Errorf("selecting %v, want %v", r.Selecting, want)
	}
}

// A directive is qualified only if its value is a valid list of field names. Otherwise it applies to the whole
// response.
func TestStoreQualifiedDirectives(t *testing.T) {
	for control, stored := range map[string]bool{
		`private="X-User"`: true, `no-cache="Set-Cookie, X-User"`: true,
		"private": false, "private=true": false, "private=1": false, `private="`: false, `private=""`: false,
		`private="Vary"`: true, `no-cache="Cache-Control"`: false,
		`private="*"`:   false,
		`private="a b"`: false, "private=X-User": false, "private;": false, `"private"`: false, `no-store;`: false,
	} {
		storage := New(Options{}).Store(got(http.StatusOK, "Cache-Control: max-age=60, "+control))
		if (storage.Response != nil) != stored {
			t.Errorf("%s: stored %t", control, !stored)
		}
	}
}

// A cookie makes a page private under the same conditions, whether it arrives with a 200, a 304 or a HEAD.
func TestSetCookieNeedsSharedDirective(t *testing.T) {
	p := New(Options{})
	for control, shared := range map[string]bool{"max-age=60": false, "public, max-age=60": true, "s-maxage=60": true} {
		for _, qualified := range []string{"", `, no-cache="Set-Cookie"`, `, private="set-cookie"`, `, private="X-A"`} {
			header := []string{"Cache-Control: " + control + qualified, `ETag: "a"`, "Set-Cookie: user=ann"}
			old := mustStore(t, p, header[:2]...)
			reply, updated := p.Freshen(old, got(304, header...))
			if reply.Header["Set-Cookie"] == nil {
				t.Errorf("%s: the client did not get the cookie of its 304", header[0])
			}
			for source, kept := range map[string]*Response{
				"200": p.Store(got(200, header...)).Response, "304": updated,
				"HEAD": p.FreshenFromHead(old, got(200, header...)),
			} {
				if (kept != nil) != shared || kept != nil && kept.Header["Set-Cookie"] != nil {
					t.Errorf("%s with %s: kept %v, want kept = %t and no cookie", source, header[0], kept, shared)
				}
			}
		}
	}
}

func TestStoreKeepsVaryOrNothing(t *testing.T) {
	for _, line := range []string{
		`Cache-Control: private="Vary"`, `Cache-Control: no-cache="vary"`, "Connection: Vary",
	} {
		if r := New(Options{}).Store(got(200, "Cache-Control: max-age=60", "Vary: Cookie", line)).Response; r != nil {
			t.Errorf("%s: stored %v, want nothing", line, r.Header)
		}
	}
}

// An error that one request provoked must not affect other requests, even with ErrorLifetime.
func TestStoreIgnoresProvokedErrors(t *testing.T) {
	p := New(Options{ErrorLifetime: time.Minute})
	for _, x := range []Exchange{
		got(412, "Cache-Control: max-age=60"), got(416, "Cache-Control: max-age=60"),
		got(400), got(500, "Cache-Control: no-store"),
	} {
		if s := p.Store(x); s.Response != nil || s.HitForMiss {
			t.Errorf("Store(%d %v) = %+v, want neither a response nor hit-for-miss", x.Status, x.Header, s)
		}
	}
}
