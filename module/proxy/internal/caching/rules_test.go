package caching

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/module/proxy/internal/rules"
)

// setRules replaces the rules of p's site, and names its session cookie.
func setRules(t testing.TB, p *testProxy, text string) {
	t.Helper()
	list, err := rules.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	site := *p.siteOf(nil)
	site.Rules, site.SessionCookie = list, "klatch"
	p.siteOf = func(*http.Request) *Site { return &site }
}

// ruledSite is a proxy with rules, whose origin responds with the target and the cookies that it received.
type ruledSite struct {
	*testProxy
	t       *testing.T
	status  int
	fields  []string      // of the origin's responses
	last    *http.Request // received by the origin
	fetches atomic.Int64
}

func newRuledSite(t *testing.T, text string, fields ...string) *ruledSite {
	s := &ruledSite{t: t, status: http.StatusOK, fields: fields}
	s.testProxy = newSimulatedProxy(t, s.respond)
	setRules(t, s.testProxy, text)
	return s
}

func (s *ruledSite) respond(w http.ResponseWriter, r *http.Request) {
	s.last = r
	s.fetches.Add(1)
	if r.Header["If-None-Match"] != nil {
		w.WriteHeader(http.StatusNotModified) // without any fields
		return
	}
	set(w.Header(), s.fields...)
	w.WriteHeader(s.status)
	fmt.Fprint(w, strings.TrimSpace(r.RequestURI+" "+strings.Join(r.Header["Cookie"], "; ")))
}

// expect sends a GET and checks whether it reached the origin.
func (s *ruledSite) expect(fetched bool, target string, fields ...string) *httptest.ResponseRecorder {
	s.t.Helper()
	before := s.fetches.Load()
	reply := send(s.testProxy, http.MethodGet, target, fields...)
	synctest.Wait()
	if got := s.fetches.Load() > before; got != fetched {
		s.t.Errorf("GET %s %q: fetched = %t, want %t (%s)", target, fields, got, fetched, reply.Header())
	}
	for name := range reply.Header() {
		if strings.HasPrefix(name, "Klatch-") {
			s.t.Errorf("GET %s: the client received %s", target, name)
		}
	}
	return reply
}

func (s *ruledSite) miss(target string, fields ...string) *httptest.ResponseRecorder {
	s.t.Helper()
	return s.expect(true, target, fields...)
}

func (s *ruledSite) hit(target string, fields ...string) *httptest.ResponseRecorder {
	s.t.Helper()
	return s.expect(false, target, fields...)
}

func (s *ruledSite) wantBody(reply *httptest.ResponseRecorder, want string) {
	s.t.Helper()
	if got := reply.Body.String(); got != want {
		s.t.Errorf("got the body %q, want %q", got, want)
	}
}

const (
	anHour       = "Cache-Control: max-age=3600"
	anHourShared = "CDN-Cache-Control: max-age=3600" // also with cookies, except the session's
)

func TestRulesBypassKeepsCartsApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, "", anHourShared)
		s.miss("/cart", "Cookie: cart=ann") // stored for everyone, since the origin omits Vary
		setRules(t, s.testProxy, `[{preset: tracking}, {match: {cookie: cart}, bypass: true}]`)
		s.wantBody(s.miss("/cart"), "/cart")
		s.wantBody(s.miss("/cart?gclid=1", "Cookie: _ga=1; cart=bob"), "/cart?gclid=1 _ga=1; cart=bob")
		s.wantBody(s.miss("/cart", "Cookie: cart=bob"), "/cart cart=bob")
		s.wantBody(s.hit("/cart"), "/cart")
	})
}

func TestRulesHideIgnoredInputFromOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, `[{preset: tracking}, {ignore-no-cache: true}]`, anHourShared, "Vary: Cookie")
		s.wantBody(s.miss("/tea?a=1&gclid=evil&b=2", "Cookie: _ga=evil; lang=de"), "/tea?a=1&b=2 lang=de")
		for i := range 100 {
			s.hit(fmt.Sprint("/tea?a=1&b=2&gclid=", i), fmt.Sprint("Cookie: lang=de; _gid=", i),
				"Cache-Control: no-cache", "Pragma: no-cache")
		}
		s.hit("/unknown", "Cache-Control: only-if-cached")
		s.wantBody(send(s.testProxy, http.MethodPost, "/tea?gclid=1", "Cookie: _ga=1"), "/tea?gclid=1 _ga=1")
	})
}

func TestRulesPurgeCoversIgnoredParameters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, `[{preset: tracking}]`, anHour)
		s.miss("/tea?utm_source=mail")
		for _, method := range []string{"PURGE", http.MethodPost} {
			for _, target := range []string{"/tea", "/tea?utm_source=web"} {
				s.hit("/tea")
				send(s.testProxy, method, target)
				s.miss("/tea?utm_source=mail")
			}
		}
	})
}

func TestRulesSetLifetime(t *testing.T) {
	const modified = "Last-Modified: Mon, 01 Jan 1990 00:00:00 GMT"
	for _, test := range []struct {
		rule   string
		status int
		field  string
		want   time.Duration
	}{
		{"ttl: 1m", 200, anHour, time.Minute},
		{"ttl: 1m", 200, "Cache-Control: max-age=0", time.Minute},
		{"ttl: 1m", 200, "Expires: 0", time.Minute},
		{"default-ttl: 1m", 200, anHour, time.Hour},
		{"default-ttl: 1m", 404, modified, time.Minute},
		{"max-ttl: 1m", 200, anHour, time.Minute},
		{"max-ttl: 2h", 200, anHour, time.Hour},
		{"ttl: 1h, max-ttl: 1m", 200, "A: b", time.Minute},
		{"ttl: 1m, match: {status: 302}", 302, "A: b", time.Minute},
		{"ttl: 1m, match: {type: image/*}", 200, "Content-Type: image/png", time.Minute},
		{"ttl: 1m, match: {type: image/*}", 200, "Content-Type: text/html", 0},
		{"bypass: true, match: {status: 404}", 404, anHour, 0},
		{"set-response-headers: {Cache-Control: no-store}", 200, anHour, time.Hour},
		{"ttl: 1m, remove-response-headers: Set-Cookie", 200, "Set-Cookie: a=b", time.Minute},
		// A lifetime is no permission to share.
		{"ttl: 1m", 302, "A: b", 0},
		{"ttl: 1m, match: {status: 500}", 500, "A: b", 0},
		{"ttl: 1m", 200, "Set-Cookie: a=b", 0},
		{"ttl: 1m", 200, "Cache-Control: private", 0},
		{"ttl: 1m", 200, "Cache-Control: no-store", 0},
		{"ttl: 1m", 200, "Cache-Control: no-cache", 0},
		{"ttl: 1m, remove-response-headers: Cache-Control", 200, "Cache-Control: private", 0},
		{"set-response-headers: {Cache-Control: 'public, max-age=60'}", 200, "Cache-Control: private", 0},
	} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRuledSite(t, "[{"+test.rule+"}]", test.field)
				s.status = test.status
				s.miss("/")
				if test.want > 0 {
					time.Sleep(test.want - time.Second)
					s.hit("/")
					time.Sleep(time.Second)
				}
				s.miss("/")
			})
		})
	}
}

func TestRulesGeneralLifetimeSparesTemporaryRedirects(t *testing.T) {
	for _, general := range []string{"{ttl: 7d}", "{default-ttl: 7d}"} {
		for _, own := range []string{"{ttl: 5s, match: {status: 302}}", "{default-ttl: 5s, match: {status: 3xx}}"} {
			for _, list := range []string{general + "," + own, own + "," + general} {
				t.Run(list, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						s := newRuledSite(t, "["+list+"]")
						s.status = http.StatusFound
						s.miss("/")
						s.hit("/")
						time.Sleep(5 * time.Second)
						s.miss("/")
					})
				})
			}
		}
	}
}

func TestRulesLifetimeDoesNotShareWithCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, `[{ttl: 1h}]`)
		for i, field := range []string{"Cookie: user=ann", "Authorization: Basic x", "X-Api-Key: x"} {
			path := "/" + strconv.Itoa(i)
			s.miss(path, field)
			s.wantBody(s.miss(path), path)
			s.miss(path, field)
			s.hit(path)
		}
	})
}

func TestRulesSetStaleWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, `[{stale-while-revalidate: 1m, stale-if-error: 1h}]`, "Cache-Control: s-maxage=1")
		s.miss("/")
		time.Sleep(time.Minute)
		if got := s.miss("/").Header().Get("Cache-Status"); !strings.Contains(got, "; hit") {
			t.Errorf("within stale-while-revalidate: Cache-Status = %q, want a hit", got)
		}
		s.status = http.StatusBadGateway
		for _, want := range []int{http.StatusOK, http.StatusBadGateway} {
			time.Sleep(time.Hour)
			if got := s.miss("/").Code; got != want {
				t.Errorf("got status %d, want %d", got, want)
			}
		}
	})
}

func TestRulesSurviveRevalidation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, `
- match: {type: text/html, status: 200, response-header: Cache-Control=max-age*}
  ttl: 1m
  tags: page
  vary: X-Country
  set-response-headers: {Cache-Control: no-store}`,
			"Content-Type: text/html", `Etag: "1"`, "Vary: Accept", "Cache-Control: max-age=1", "Surrogate-Key: own")
		for _, tag := range []string{"page", "own"} {
			for range 3 {
				s.miss("/")
				time.Sleep(59 * time.Second)
				header := s.hit("/").Header()
				if header.Get("Vary") != "Accept, X-Country" || header.Get("Cache-Control") != "no-store" {
					t.Errorf("got the header %v, want that of the rule", header)
				}
				time.Sleep(time.Second)
			}
			s.miss("/")
			send(s.testProxy, "PURGE", "/", "Surrogate-Key: "+tag)
		}
		s.miss("/")
	})
}

func TestRulesExtendKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, `[{vary: X-Country, key-cookies: currency}]`, anHourShared)
		s.miss("/", "X_Country: evil")
		if got := s.last.Header["X_country"]; got != nil {
			t.Errorf("the origin received the alias X_Country: %v", got)
		}
		s.miss("/", "X-Country: de")
		s.hit("/", "X-Country: de")
		s.wantBody(s.miss("/", "Cookie: id=1; currency=eur"), "/ id=1; currency=eur")
		s.hit("/", "Cookie: currency=eur; id=2")
		s.miss("/", "Cookie: currency=usd")
		s.hit("/")
		send(s.testProxy, "PURGE", "/")
		s.miss("/", "Cookie: currency=eur")
	})
}

func TestRulesChangeHeadersAndOrigin(t *testing.T) {
	var got []string
	servers := map[string]bool{}
	p := newLocalProxy(t, func(r *http.Request) *http.Response {
		servers[r.URL.Host] = true
		got = append(got, fmt.Sprint(r.URL.Path, " ", r.Host, r.Header["X-A"], r.Header["Authorization"]))
		return localResponse(http.StatusOK, nil, anHour, "Server: secret")
	})
	setRules(t, p, `
- match: {header: X-Beta}
  origin: http://192.0.2.2/v2
  set-request-headers: {X-A: ours, Host: inner}
  remove-request-headers: Authorization
  set-response-headers: {X-B: b}
  remove-response-headers: Server`)
	for range 2 {
		header := send(p, http.MethodGet, "/a", "X-Beta: 1", "X-A: theirs", "Authorization: x").Header()
		if header.Get("X-B") != "b" || header["Server"] != nil {
			t.Errorf("got the header %v, want X-B and no Server", header)
		}
		send(p, http.MethodGet, "/a")
	}
	if want := []string{"/v2/a inner[ours] []", "/a example.com[] []"}; !slices.Equal(got, want) || len(servers) != 2 {
		t.Errorf("%d origins received %q, want 2 and %q", len(servers), got, want)
	}
}

func TestRulesAmendInvalidation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRuledSite(t, `
- {tags: all}
- {match: {path: /search}, invalidate: false}
- {match: {path: /publish, status: [201, 403]}, purge-tags: all}`, anHour)
		s.miss("/search")
		for _, write := range []struct {
			method, path string
			status       int
		}{{"POST", "/search", 200}, {"POST", "/publish", 200}, {"POST", "/publish", 403}, {"HEAD", "/publish", 201}} {
			s.status = write.status
			send(s.testProxy, write.method, write.path)
			s.hit("/search")
		}
		send(s.testProxy, http.MethodPost, "/publish")
		s.miss("/search")
	})
}

func TestSessionCookieMakesRequestPrivate(t *testing.T) {
	for control, shared := range map[string]bool{
		"max-age=60": false, "max-age=60, must-revalidate": false, "public, max-age=60": true, "s-maxage=60": true,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newRuledSite(t, "", "CDN-Cache-Control: "+control) // enough for any other cookie
			s.wantBody(s.miss("/", "Cookie: a=1; klatch=ann"), "/ a=1; klatch=ann")
			s.expect(!shared, "/")
			s.expect(!shared, "/", "Cookie: klatch=bob")
			s.hit("/", "Cookie: not-klatch=klatch")
		})
	}
}

const (
	rulesBefore = `[{match: {path: [/a, /b]}, ttl: 1h}]`
	// The rules for /a change. The others concern other URLs or writes, or are reflected in the URL of the key.
	rulesAfter = `[{match: {path: /a}, ttl: 2h}, {name: renamed, match: {path: /b}, ttl: 1h},
  {match: {path: /d}, bypass: true}, {match: {method: POST}, bypass: true}, {ignore-query: gclid}]`
)

func TestRulesChangeOrphansOnlyAffectedResponses(t *testing.T) {
	for _, tier := range []string{"memory", "disk", "peer"} {
		t.Run(tier, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &ruledSite{t: t, status: http.StatusOK, fields: []string{"Cache-Control: max-age=60"}}
				nodes, _ := threeProxies(t, s.respond)
				if s.testProxy = nodes["n1"]; tier == "disk" {
					s.testProxy = newSimulatedProxy(t, s.respond, onDisk(t.TempDir(), "store"))
				}
				setRules(t, s.testProxy, rulesBefore)
				for _, path := range []string{"/a", "/b", "/c"} {
					s.miss(path)
					s.hit(path)
				}
				switch tier {
				case "disk":
					s.cache.memory.entries.InvalidateAll()
				case "peer":
					s.testProxy = nodes["n2"]
				}
				setRules(t, s.testProxy, rulesAfter)
				s.miss("/a")
				s.hit("/c")
				time.Sleep(30 * time.Minute) // the rule's lifetime is stored with the response
				s.hit("/b")
			})
		})
	}
}

// fiftyRules returns two presets and further rules with all kinds of request conditions.
func fiftyRules() string {
	text := "- preset: wordpress\n- preset: tracking\n- {match: {path: /products/*}, ttl: 1h, key-cookies: currency}\n"
	conditions := []string{
		"path: /s%d/*", "path: '*.e%d'", "host: h%d.example", "cookie: c%d", "query: q%d", "header: H%d",
	}
	for i := range 38 {
		text += fmt.Sprintf("- {match: {"+conditions[i%len(conditions)]+"}, bypass: true}\n", i)
	}
	return text
}

// repeatedHit returns a function that serves a hit to a browser with a tracking parameter and cookies.
func repeatedHit(t testing.TB, text string) func() {
	p := newLocalProxy(t, func(*http.Request) *http.Response {
		return localResponse(http.StatusOK, make([]byte, 1024), anHourShared)
	})
	setRules(t, p, text)
	r := httptest.NewRequest(http.MethodGet, "http://shop.example/products/Tea", nil)
	set(r.Header, "Accept: text/html", "Accept-Language: en", "User-Agent: test")
	w, cookies := &discard{http.Header{}}, make([]string, 1)
	serve := func() {
		clear(w.header)
		cookies[0] = "_ga=GA1.1.123456789.1700000000; currency=eur" // the proxy modifies the request
		r.URL.RawQuery, r.Header["Cookie"] = "color=red&utm_source=mail", cookies
		p.ServeHTTP(w, r)
	}
	serve()
	t.Cleanup(func() {
		if got := w.header.Get("Cache-Status"); !strings.Contains(got, "; hit") {
			t.Errorf("Cache-Status = %q, want a hit", got)
		}
	})
	return serve
}

func TestRulesAddNoAllocationsToHit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		without, with := repeatedHit(t, ""), repeatedHit(t, fiftyRules())
		synctest.Wait()
		if got, want := testing.AllocsPerRun(200, with), testing.AllocsPerRun(200, without); got > want {
			t.Errorf("a hit makes %v allocations with 50 rules, want %v as without", got, want)
		}
	})
}

// BenchmarkHitWithRules measures a memory hit, excluding net/http.
func BenchmarkHitWithRules(b *testing.B) {
	var paths strings.Builder
	for i := range 50 {
		fmt.Fprintf(&paths, "- {match: {path: /s%d/*}, ttl: 1h}\n", i)
	}
	for _, test := range [][2]string{{"none", ""}, {"50 paths", paths.String()}, {"50 mixed", fiftyRules()}} {
		b.Run(test[0], func(b *testing.B) {
			serve := repeatedHit(b, test[1])
			b.ReportAllocs()
			for b.Loop() {
				serve()
			}
		})
	}
}
