package httpcache

import (
	"net/http"
	"testing"
)

// Each case gives the strongest credentials that the response may be served to. Responses to requests with stronger
// credentials must not be stored.
func TestAudience(t *testing.T) {
	credentials := map[Credentials][]string{
		Anonymous: {
			"Accept: text/html", "User-Agent: x", "Sec-Fetch-User: ?1", "X-Request-Id: 1",
			"Cookie: ",
		},
		Keyed: {"Cookie: currency=EUR"},
		Known: {
			"Cookie: _ga=1; user=ann", "Cookie: user=ann", "X-Api-Key: ann", "X-Auth-Token: ann", "Remote-User: ann",
			"Klatch-Session: ann", "X-Username: ann", "X-Authtoken: ann", "X-Ms-Client-User: ann", "X-Sid: ann",
		},
		Authorized: {
			"Authorization: Basic YW5uOnNlY3JldA==", "Client-Cert: :YW5u:",
		},
	}
	const changed = "Last-Modified: {-600000}"
	for _, test := range []struct {
		response []string
		audience Credentials
	}{
		{[]string{changed}, Anonymous},
		{[]string{`ETag: "a"`}, Anonymous},
		{[]string{"Cache-Control: must-revalidate", changed}, Anonymous},
		{[]string{"Cache-Control: no-cache", changed}, Anonymous},
		{[]string{"Cache-Control: max-age=0", changed}, Anonymous},
		{[]string{"Cache-Control: s-maxage=0, max-age=60", changed}, Anonymous},
		{[]string{"Expires: Thu, 19 Nov 1981 08:52:00 GMT", changed}, Anonymous},
		{[]string{"CDN-Cache-Control: must-revalidate", "Cache-Control: max-age=60", changed}, Anonymous},
		{[]string{"CDN-Cache-Control: no-cache", "Expires: {+60}", changed}, Anonymous},
		{[]string{"Cache-Control: max-age=60"}, Keyed},
		{[]string{"Cache-Control: max-age=60, proxy-revalidate"}, Keyed},
		{[]string{"Cache-Control: max-age=60, must-revalidate"}, Keyed},
		{[]string{"Cache-Control: max-age=60, immutable"}, Keyed},
		{[]string{"Expires: {+60}"}, Keyed},
		{[]string{"Cache-Control: public", changed}, Keyed},
		{[]string{"Cache-Control: public, max-age=0", changed}, Keyed},
		{[]string{"Cache-Control: public, max-age=0, stale-while-revalidate=60"}, Keyed},
		{[]string{"Cache-Control: public, max-age=60, no-cache", changed}, Keyed},
		{[]string{"Cache-Control: public, max-age=60", "Age: 60", changed}, Keyed},
		{[]string{"Cache-Control: public", "Expires: 0", changed}, Keyed},
		{[]string{"CDN-Cache-Control: max-age=60", "Cache-Control: private"}, Known},
		{[]string{"CDN-Cache-Control: max-age=60, must-revalidate"}, Known},
		{[]string{"Surrogate-Control: max-age=60"}, Known},
		{[]string{"Cache-Control: public, max-age=60"}, Authorized},
		{[]string{"Cache-Control: public", "Expires: {+60}"}, Authorized},
		{[]string{"Cache-Control: s-maxage=60"}, Authorized},
		{[]string{"Cache-Control: max-age=0, s-maxage=60"}, Authorized},
		{[]string{"CDN-Cache-Control: public, max-age=60"}, Authorized},
	} {
		p := New(Options{Surrogate: "klatch"})
		left := mustStore(t, p, test.response...)
		for grade, all := range credentials {
			for _, line := range all {
				request := fields(line)
				if line != "Cookie: _ga=1; user=ann" && line != "Cookie: user=ann" {
					MarkKeyed(request) // which must not weaken any other credentials
				}
				if got := p.Credentials(request); got != grade {
					t.Fatalf("%s: credentials %d, want %d", line, got, grade)
				}
				x := got(http.StatusOK, test.response...)
				x.Request = request
				shared := grade <= test.audience
				if storage := p.Store(x); (storage.Response != nil) != shared {
					t.Errorf("request %s, response %q: unexpected stored = %t (%s)",
						line, test.response, !shared, storage.Reason)
				}
				if left.Matches(request) != shared {
					t.Errorf("request %s, response %q: unexpected Matches = %t", line, test.response, !shared)
				}
			}
		}
	}
}

// Request-specific errors are not stored, even with an explicit lifetime.
func TestStoreRejectsRequestSpecificErrors(t *testing.T) {
	for status := 400; status < 600; status++ {
		storage := New(Options{}).Store(got(status, "Cache-Control: public, max-age=60"))
		if stored := storage.Response != nil; stored != !AboutRequest(status) || storage.HitForMiss {
			t.Errorf("%d: stored %t, hit-for-miss %t", status, stored, storage.HitForMiss)
		}
	}
	for _, status := range []int{400, 401, 403, 406, 415, 429, 500, 503} {
		if !AboutRequest(status) {
			t.Errorf("AboutRequest(%d) = false, want true", status)
		}
	}
}

func TestStoreStripsSetCookie(t *testing.T) {
	const public, cookie = "Cache-Control: public, max-age=60", "Set-Cookie: user=ann"
	p := New(Options{})
	stored := mustStore(t, p, public, `ETag: "a"`, cookie)
	if stored.Header["Set-Cookie"] != nil {
		t.Error("public response was stored with Set-Cookie")
	}
	reply, keep := p.Freshen(stored, notModified(after(100), `ETag: "a"`, cookie))
	if reply.Header.Get("Set-Cookie") != "user=ann" || keep == nil || keep.Header["Set-Cookie"] != nil {
		t.Errorf("Freshen = %v, %v, want the cookie served but not stored", reply.Header, keep)
	}
}

// An unstorable response to one user must not evict the stored response for everyone else.
func TestFreshenKeepsResponseAfterPrivateUpdate(t *testing.T) {
	p := New(Options{})
	stored := mustStore(t, p, "Cache-Control: max-age=60", `ETag: "a"`)
	for _, request := range []string{"Cookie: user=ann", "Cache-Control: no-store"} {
		x := notModified(after(100), `ETag: "a"`, "Cache-Control: private")
		if request != "Cookie: user=ann" {
			x.Header.Set("Cache-Control", "max-age=60")
		}
		x.Request = fields(request)
		if reply, keep := p.Freshen(stored, x); reply == nil || keep != stored {
			t.Errorf("request %q: Freshen keeps %+v, want the old response", request, keep)
		}
		x.Status = http.StatusOK
		if keep := p.FreshenFromHead(stored, x); keep != stored {
			t.Errorf("request %q: FreshenFromHead = %+v, want the old response", request, keep)
		}
	}
}

func TestVaryByCookie(t *testing.T) {
	p := New(Options{})
	store := func(cookies string) *Response {
		x := got(http.StatusOK, "Cache-Control: s-maxage=60", "Vary: Cookie")
		x.Request = fields(cookies)
		return p.Store(x).Response
	}
	for _, test := range []struct {
		original, next string
		matches        bool
	}{
		{"Accept: a", "Cookie: ", true},
		{"Accept: a", "Cookie: _ga=1", false},
		{"Cookie: _ga=1", "Accept: a", false},
		{"Cookie: _ga=1; user=ann", "Cookie: _ga=1; user=ann", true},
		{"Cookie: _ga=1; user=ann", "Cookie: _ga=1; user=bob", false},
		{"Cookie: user=ann", "Cookie: _ga=1", false},
	} {
		original := store(test.original)
		if matches := original.Matches(fields(test.next)); matches != test.matches {
			t.Errorf("%q then %q: matches %t", test.original, test.next, matches)
		}
		if same := original.Variant() == store(test.next).Variant(); same != test.matches {
			t.Errorf("%q then %q: same variant %t", test.original, test.next, same)
		}
	}
	if store("Accept: a").VariesByCredentials() || !store("Cookie: user=ann").VariesByCredentials() {
		t.Error("VariesByCredentials: want true only with a cookie")
	}
}
