package admin

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch"
	"klatch/internal/access"
	"klatch/internal/testkit"
	_ "klatch/store/sqlite"
)

// cookie is short enough to fit into a record ID as the prefix of "<cookie>:lock".
const cookie = "k3j9x0c2m5v8b1n4q7s6d0f2g5"

// operator uses the API and the console of the first of two nodes, and fails if they or the log disclose cookie.
type operator struct {
	t        *testing.T
	servers  [2]*servers
	nodes    [2]*klatch.Node
	logs     testkit.Log
	fetches  atomic.Int32 // from the origin
	header   http.Header
	requests int
}

func newOperator(t *testing.T) *operator {
	o := &operator{t: t, header: http.Header{}}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		o.fetches.Add(1)
		if r.URL.Path != "/account" {
			w.Header().Set("Cache-Control", "max-age=600")
		}
		io.WriteString(w, "hidden value")
	}))
	t.Cleanup(origin.Close)
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	for i := range o.nodes {
		o.servers[i] = newServers(origin.URL)
		node, err := klatch.Open(klatch.Config{
			Name: fmt.Sprint("n", i+1), Store: store, Gossip: "127.0.0.1:0", Servers: o.servers[i],
			Logger: o.logs.Logger(slog.LevelDebug),
		})
		if err != nil {
			t.Fatal(err)
		}
		o.nodes[i] = node
		t.Cleanup(func() { node.Close() })
	}
	testkit.WaitFor(t, time.Minute, "two ready nodes", func() bool {
		return strings.Count(o.api("GET /v1/cluster", 200, nil), `"state":"ready"`) == 3
	})
	t.Cleanup(func() {
		for _, line := range o.logs.Lines("") {
			o.check("the log", line)
		}
	})
	return o
}

var encoded = regexp.MustCompile(`[\w-]{12,}`)

func (o *operator) check(where, text string) {
	o.t.Helper()
	for _, word := range encoded.FindAllString(text, -1) {
		decoded, _ := base64.RawURLEncoding.DecodeString(word)
		if strings.Contains(word+string(decoded), cookie[4:16]) {
			o.t.Errorf("%s discloses the cookie: %s", where, word)
		}
	}
}

// send sends a request of the form "METHOD target [form]".
func (o *operator) send(request string, status int, accept string) *httptest.ResponseRecorder {
	o.t.Helper()
	parts := strings.Split(request+" ", " ")
	form := strings.NewReader(parts[2])
	r := httptest.NewRequestWithContext(o.t.Context(), parts[0], "http://localhost"+parts[1], form)
	o.requests++ // repeated refusals of one address are delayed
	r.RemoteAddr, r.Header = fmt.Sprintf("127.0.0.%d:1", o.requests%254+1), o.header.Clone()
	if r.Header.Set("Accept", accept); accept == "text/html" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	w := httptest.NewRecorder()
	if o.servers[0].admin().ServeHTTP(w, r); w.Code != status {
		o.t.Fatalf("%s = %d %s, want %d", request, w.Code, w.Body, status)
	}
	o.check(request, fmt.Sprint(w.Header(), w.Body))
	return w
}

func (o *operator) api(request string, status int, result any) string {
	o.t.Helper()
	w := o.send(request, status, "application/json")
	if result != nil {
		if err := json.Unmarshal(w.Body.Bytes(), result); err != nil {
			o.t.Fatal(err)
		}
	}
	return w.Body.String()
}

// page returns a console page, which must contain all of wanted.
func (o *operator) page(request string, wanted ...string) string {
	o.t.Helper()
	text := html.UnescapeString(o.send(request, 200, "text/html").Body.String())
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			o.t.Fatalf("%s lacks %q:\n%s", request, want, text)
		}
	}
	if strings.HasPrefix(request, "GET") && strings.Contains(text, "hidden value") {
		o.t.Errorf("%s shows a value", request)
	}
	return text
}

// link returns the first link on a page to the given path.
func (o *operator) link(page, path string) string {
	o.t.Helper()
	found := regexp.MustCompile(`href="(` + path + `\?[^"]*\b(?:id|cache)=[^"]*)"`).FindStringSubmatch(page)
	if found == nil {
		o.t.Fatalf("no link to %s in:\n%s", path, page)
	}
	return found[1]
}

// list returns the sorted names of all items of a listing, which it reads one at a time, and their IDs by name.
func (o *operator) list(target string) (names []string, ids map[string]string) {
	o.t.Helper()
	ids = map[string]string{}
	for cursor, more := "", true; more; more = cursor != "" {
		var page struct {
			Next                 string
			Keys, Pages, Entries []struct{ ID, Name string }
		}
		o.api("GET "+target+"&limit=1&cursor="+cursor, 200, &page)
		for _, item := range slices.Concat(page.Keys, page.Pages, page.Entries) {
			shown, _, _ := strings.Cut(strings.Replace(item.Name, "…", "*…", 1), "…") // without the fingerprint
			names, ids[shown] = append(names, shown), item.ID
		}
		cursor = page.Next
	}
	slices.Sort(names)
	return names, ids
}

func (o *operator) expect(target string, want ...string) map[string]string {
	o.t.Helper()
	got, ids := o.list(target)
	if !slices.Equal(got, want) {
		o.t.Fatalf("%s lists %q, want %q", target, got, want)
	}
	return ids
}

func (o *operator) expectAudit(message, subject string) {
	o.t.Helper()
	lines := o.logs.Lines(`msg="klatch: ` + message + `"`)
	if !strings.Contains(strings.Join(lines, ""), subject) {
		o.t.Errorf("audit lines %q = %v, want one about %q", message, lines, subject)
	}
}

// redis runs commands on the second node, and returns the last reply.
func (o *operator) redis(commands ...string) (reply any) {
	o.t.Helper()
	conn := redis.NewConn(o.servers[1].redis.Dial(), 0, 0)
	defer conn.Close()
	for _, command := range commands {
		words := strings.Split(command, "|")
		var err error
		if reply, err = conn.Do(words[0], redis.Args{}.AddFlat(words[1:])...); err != nil {
			o.t.Fatalf("%s: %v", command, err)
		}
	}
	return reply
}

// visit requests a URL from the proxies of both nodes.
func (o *operator) visit(target string) {
	for _, s := range o.servers {
		r := httptest.NewRequestWithContext(o.t.Context(), "GET", target, nil)
		s.Handler("proxy").ServeHTTP(httptest.NewRecorder(), r)
	}
}

func TestBrowsingDisclosesNoCookies(t *testing.T) {
	o := newOperator(t)
	for _, part := range []struct {
		name string
		test func(*operator)
	}{
		{"keys", browseKeys}, {"pages", browsePages}, {"Go caches", browseGoCaches}, {"documents", auditDocuments},
		{"fetch", fetchPages}, {"access", browseAccess},
	} {
		t.Run(part.name, func(sub *testing.T) {
			o.t = sub
			defer func() { o.t = t }()
			part.test(o)
		})
	}
}

func browseKeys(o *operator) {
	o.page("GET /keys", "No Redis keys yet", "see the setting <code>redis</code>")
	o.page("GET /keys?prefix=greet*", "No Redis keys match", "without wildcards")
	o.redis("SET|greeting|hidden value|EX|600", "SET|sess:"+cookie+"|v", "SET|"+cookie+":lock|hidden value",
		"SELECT|3", "HSET|h|f|1", "RPUSH|l|a|b", "SADD|s|m", "ZADD|z|2.5|b|-1|a")
	ids := o.expect("/v1/keys?", "*", "greeting", "h", "l", "s", "sess:*", "z")
	o.expect("/v1/keys?database=3&type=zset", "z")
	o.expect("/v1/keys?prefix=sess:", "sess:*")
	o.expect("/v1/keys?prefix=sess:"+cookie, "sess:*")
	o.expect("/v1/keys?prefix="+cookie+":lock", "*")
	for i := range cookie[1:] { // no prefix confirms a guess
		o.expect("/v1/keys?prefix=sess:" + cookie[:i+1])
		o.expect("/v1/keys?prefix=" + cookie[:i+1])
	}
	for name, want := range map[string]string{
		"h": `[{"name":"f","text":"1"}]`, "l": `[{"name":"0","text":"a"},{"name":"1","text":"b"}]`,
		"s": `[{"text":"m"}]`, "z": `[{"name":"-1","text":"a"},{"name":"2.5","text":"b"}]`,
	} {
		get := "GET /v1/keys/" + ids[name]
		hidden, shown := o.api(get, 200, nil), o.api(get+"?reveal", 200, nil)
		if strings.Contains(hidden, "values") || !strings.Contains(shown, want) {
			o.t.Errorf("key %s = %s, and revealed %s, want %s only in the latter", name, hidden, shown, want)
		}
	}
	o.expectAudit("API: GET /v1/keys/{id}", "z in database 3")
	for _, bad := range []string{"cursor=MCA", "type=stream", "database=16", "limit=0"} {
		o.api("GET /v1/keys?"+bad, 400, nil)
	}
	const wantError = "Invalid filter: the database must be 0 to 15."
	if got := o.send("GET /keys?database=16", 400, "text/html").Body.String(); !strings.Contains(got, wantError) {
		o.t.Errorf("the page for database 16 = %s, want %q", got, wantError)
	}
	o.api("DELETE /v1/keys/"+ids["sess:*"], 204, nil)
	o.api("DELETE /v1/keys/"+ids["sess:*"], 404, nil)
	o.expectAudit("API: DELETE /v1/keys/{id}", "sess:…")

	o.page("GET /keys", ">greeting<", "in 10 minutes")
	o.page("GET /keys?prefix=sess:" + cookie)
	o.page("GET /keys?prefix=sess:k", "matches only a whole name")
	for _, path := range []string{"/keys/find", "/cache?url=http://shop.test/"} {
		got := o.send("POST "+path+" prefix="+strings.Repeat("a", 4096), 400, "text/html").Body.String()
		if !strings.Contains(got, "exceeds 4096 bytes") {
			o.t.Errorf("POST %s with an oversized form = %s, want the limit", path, got)
		}
	}
	detail := o.send("POST /keys/find prefix="+cookie+":lock", 303, "text/html").Header().Get("Location")
	remove := o.link(o.page("GET "+detail), "/keys/delete")
	o.page("POST "+detail, "hidden value")
	o.expectAudit("values revealed in the console", "in database 0")
	o.page("GET "+remove, "Delete the key …")
	o.expect("/v1/keys?database=0", "*", "greeting")
	o.send("POST "+remove, 303, "text/html")
	o.expectAudit("console action", "in database 0")
	if n := o.redis("EXISTS|sess:" + cookie + "|" + cookie + ":lock|greeting"); n != int64(1) {
		o.t.Errorf("%d keys exist on the other node, want only greeting", n)
	}
}

func browsePages(o *operator) {
	const site = "http://shop.test"
	o.send("GET /cache?url=/tea", 400, "text/html")
	for _, path := range []string{"/tea", "/reset?t=" + cookie, "/account"} {
		o.visit(site + path)
	}
	o.page("GET /cache?url="+site+"/account", "Not cached", "Cache-Control: max-age")
	o.page("GET /cache?url="+site+"/tea", "Cached on 2 of 2 nodes")
	o.page("POST /cache/purge?what="+url.QueryEscape("/reset?t="+cookie), "Confirmed by n1, n2")
	o.expectAudit("console action", "/reset?t=…")
	before := o.fetches.Load()
	if o.visit(site + "/reset?t=" + cookie); o.fetches.Load() == before {
		o.t.Error("the purged page was served from a cache")
	}
	o.page("GET /cache/purge?by=prefix&what=/shop", "Everything below /shop")
	o.visit(site + "/shop/cups")
	o.page("GET /cache?url="+site+"/shop/cups", "Cached on")
	o.page("POST /cache/purge?by=prefix&what=/shop", "Confirmed by n1, n2")
	o.page("GET /cache?url="+site+"/shop/cups", "Not cached")
	got := o.send("GET /cache/purge?by=url&what=no+path", 400, "text/html").Body.String()
	if !strings.Contains(got, "neither a URL") {
		o.t.Errorf("the purge of a malformed URL = %s, want the reason", got)
	}
}

// fetchPages checks that only a form of the console itself can make the Cache page contact the origin.
func fetchPages(o *operator) {
	const target = "/cache?fetch&headers=A:1&url=http://shop.test/account"
	const post = "POST " + target + " method=GET&fetch&headers=A:1%0D%0AB:2%0D%0A"
	defer o.header.Del("Sec-Fetch-Site")
	for _, c := range []struct {
		request, site string
		status        int
		fetches       int32
	}{{"GET " + target, "same-origin", 200, 0}, {post, "cross-site", 403, 0}, {post, "same-origin", 200, 1}} {
		o.fetches.Store(0)
		o.header.Set("Sec-Fetch-Site", c.site)
		o.send(c.request, c.status, "text/html")
		if got := o.fetches.Load(); got != c.fetches {
			o.t.Errorf("%s (%s) caused %d fetches, want %d", c.request, c.site, got, c.fetches)
		}
	}
}

func browseGoCaches(o *operator) {
	o.page("GET /go-caches", "No Go caches yet")
	var loads atomic.Int32
	// Only the second node has the cache, like a Go program that has joined a cluster of servers.
	cache := klatch.NewCache(o.nodes[1], "prices", func(context.Context, string) (string, error) {
		loads.Add(1)
		return "hidden value", nil
	}, klatch.CacheOptions[string, string]{})
	expectLoads := func(want int32) {
		o.t.Helper()
		_, err := cache.GetMany(o.t.Context(), []string{"tea", "milk", cookie})
		if got := loads.Swap(0); err != nil || got != want {
			o.t.Fatalf("GetMany = %v after %d loads, want %d", err, got, want)
		}
	}
	expectLoads(3)
	invalidate := o.link(o.page("GET /go-caches", "prices", `"Entries" class="number">3<`), "/go-caches/invalidate")
	o.api("DELETE /v1/go-caches/entries", 400, nil)
	o.api("DELETE /v1/go-caches/entries?cache=typo", 404, nil)
	o.api("DELETE /v1/go-caches/entries?cache=prices", 204, nil)
	expectLoads(3)

	o.page("GET "+invalidate, "Invalidate the whole cache")
	expectLoads(0)
	o.page("POST " + invalidate)
	o.expectAudit("console action", "prices")
	expectLoads(3)
}

// auditDocuments checks the log for a document ID with a secret. Responses show such an ID in full.
func auditDocuments(o *operator) {
	const id = "reset:" + cookie
	send := func(status int, method, target, body string) {
		o.t.Helper()
		r := httptest.NewRequestWithContext(o.t.Context(), method, "http://localhost"+target, strings.NewReader(body))
		w := httptest.NewRecorder()
		o.servers[0].admin().ServeHTTP(w, r)
		if w.Code != status {
			o.t.Fatalf("%s %s = %d %s, want %d", method, target, w.Code, w.Body, status)
		}
	}
	send(http.StatusCreated, "PUT", "/v1/documents/"+id, "ann")
	send(http.StatusOK, "POST", "/documents/detail?id="+id, "")
	o.expectAudit("values revealed in the console", "reset:…")
	send(http.StatusOK, "POST", "/documents/delete?id="+id, "")
	o.expectAudit("console action", "reset:…")
	send(http.StatusNoContent, "DELETE", "/v1/documents/"+id, "")
	o.expectAudit("API: DELETE /v1/documents/{id}", "reset:…")
}

// browseAccess checks scopes and tenant isolation. The default tenant has the data of the earlier parts.
func browseAccess(o *operator) {
	for _, path := range []string{"/sessions", "/users", "/documents", "/keys"} {
		o.send("GET "+path+"?tenant=blog", 404, "text/html")
	}
	var created struct{ ID string }
	o.api(`POST /v1/sessions {"user":"Calm\u0020Seal"}`, 201, &created)
	o.page("GET /sessions/end?id="+created.ID, `href="/sessions?tenant=default&user=Calm+Seal">Cancel`)
	o.api(`PUT /v1/tenants/blog {"hosts":["blog.test"]}`, 201, nil)
	_, keys := o.list("/v1/keys?")
	key := keys["greeting"]
	var first struct{ Next string }
	o.api("GET /v1/keys?limit=1", 200, &first)
	logIn := func(scope, tenant string) {
		secret, line, err := access.NewToken("ops", scope)
		if err != nil {
			o.t.Fatal(err)
		}
		tokens, err := access.ParseTokens([]byte(line))
		if err == nil {
			err = o.servers[0].host.Guard.SetTokens(tokens)
		}
		if err != nil {
			o.t.Fatal(err)
		}
		o.header = http.Header{"Authorization": {"Bearer " + secret}, "Klatch-Tenant": {tenant}}
	}
	for _, scope := range []string{"write", "admin:blog"} {
		logIn(scope, "default")
		for _, request := range []string{
			"GET /v1/keys", "GET /v1/keys/" + key, "DELETE /v1/keys/" + key,
			"DELETE /v1/go-caches/entries?cache=prices",
		} {
			o.api(request, 403, nil)
		}
		for _, request := range []string{
			"GET /keys?", "POST /keys/detail?id=" + key, "POST /keys/delete?id=" + key,
			"POST /cache/purge?what=/tea", "GET /go-caches?", "POST /go-caches/invalidate?cache=prices",
		} {
			o.send(request+"&tenant=default", 403, "text/html")
		}
	}
	logIn("admin:blog", "blog")
	o.expect("/v1/keys?")
	o.api("GET /v1/keys?cursor="+first.Next, 400, nil)
	o.api("DELETE /v1/keys/"+key, 404, nil)
	o.send("POST /keys/detail?id="+key, 404, "text/html")
	o.page("POST /cache/purge?what=http://BLOG.test/tea&tenant=default", "Confirmed by") // the URL selects the tenant
	o.expectAudit("console action", "tenant=blog")
	o.send("POST /cache/purge?what=http://localhost/&tenant=blog", 403, "text/html")
	o.send("GET /cache?url=http://localhost/&tenant=blog", 403, "text/html")
	logIn("read", "default")
	o.page("GET /cache", "Explain")
	o.send("POST /cache/purge?what=/tea", 403, "text/html")
}
