package admin

import (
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
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch"
	"klatch/internal/access"
	"klatch/internal/testkit"
	_ "klatch/store/sqlite"
)

const cookie = "k3j9x0c2m5v8b1n4q7s6d0f2g5"

// operator uses the API and the console of the first of two nodes, and fails if they or the log disclose cookie.
type operator struct {
	t        *testing.T
	store    string // URL
	servers  [2]*servers
	logs     testkit.Log
	fetches  atomic.Int32 // from the origin
	header   http.Header
	requests int
	typed    string // what the operator has entered, which a receipt may repeat
}

func newOperator(t *testing.T) *operator {
	o := &operator{t: t, header: http.Header{}}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		o.fetches.Add(1)
		w.Header().Set("Cache-Control", "max-age=600")
		io.WriteString(w, "hidden value")
	}))
	t.Cleanup(origin.Close)
	o.store = "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	for i := range o.servers {
		o.servers[i] = newServers(origin.URL)
		node, err := klatch.Open(klatch.Config{
			Application: "default",
			Name:        fmt.Sprint("n", i+1), Store: o.store, Gossip: "127.0.0.1:0", Servers: o.servers[i],
			Logger:   o.logs.Logger(slog.LevelDebug),
			Settings: map[string]string{"redis.listen": "127.0.0.1:0"},
		})
		if err != nil {
			t.Fatal(err)
		}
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
	r.Header.Set("Klatch-Client", "test")
	if r.Header.Set("Accept", accept); accept == "text/html" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	w := browse(o.servers[0].admin(), r, status)
	if w.Code != status {
		o.t.Fatalf("%s = %d %s, want %d", request, w.Code, w.Body, status)
	}
	o.check(request, fmt.Sprint(w.Header(), strings.Replace(w.Body.String(), o.typed, "", 1)))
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

func (o *operator) expectAudit(message, subject string) {
	o.t.Helper()
	lines := o.logs.Lines(`msg="klatch: ` + message + `"`)
	if !strings.Contains(strings.Join(lines, ""), subject) {
		o.t.Errorf("audit lines %q = %v, want one about %q", message, lines, subject)
	}
}

// logIn replaces the node's tokens with one, and uses that from now on.
func (o *operator) logIn(scope, tenant string) {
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
		{"pages", browsePages}, {"documents", auditDocuments},
		{"access", browseAccess},
	} {
		t.Run(part.name, func(sub *testing.T) {
			o.t = sub
			defer func() { o.t = t }()
			part.test(o)
		})
	}
}

func browsePages(o *operator) {
	const site = "http://shop.test"
	o.visit(site + "/reset?t=" + cookie)
	o.typed = "/reset?t=" + cookie
	o.page("POST /cache/purge?what="+url.QueryEscape(o.typed), "the page "+o.typed, "Confirmed by n1, n2")
	o.typed = ""
	o.expectAudit("console action", "/reset?t=…")
	before := o.fetches.Load()
	if o.visit(site + "/reset?t=" + cookie); o.fetches.Load() == before {
		o.t.Error("the purged page was served from a cache")
	}
	o.page("GET /cache/purge?by=prefix&what=/shop", "Everything below /shop")
	o.visit(site + "/shop/cups")
	o.page("POST /cache/purge?by=prefix&what=/shop", "Confirmed by n1, n2")
	before = o.fetches.Load()
	o.visit(site + "/shop/cups")
	if o.fetches.Load() == before {
		o.t.Error("a page below the purged prefix was served from a cache")
	}
	got := o.send("GET /cache/purge?by=url&what=no+path", 400, "text/html").Body.String()
	if !strings.Contains(got, "neither a URL") {
		o.t.Errorf("the purge of a malformed URL = %s, want the reason", got)
	}
}

// auditDocuments checks the log for a document ID with a secret. Responses show such an ID in full.
func auditDocuments(o *operator) {
	const id = "reset:" + cookie
	send := func(status int, method, target, body string) {
		o.t.Helper()
		r := httptest.NewRequestWithContext(o.t.Context(), method, "http://localhost"+target, strings.NewReader(body))
		r.Header.Set("Klatch-Client", "test")
		w := httptest.NewRecorder()
		o.servers[0].admin().ServeHTTP(w, r)
		if w.Code != status {
			o.t.Fatalf("%s %s = %d %s, want %d", method, target, w.Code, w.Body, status)
		}
	}
	send(http.StatusCreated, "PUT", "/v1/documents/"+id, "ann")
	send(http.StatusNoContent, "DELETE", "/v1/documents/"+id, "")
	o.expectAudit("API: DELETE /v1/documents/{id}", "reset:…")
}

// browseAccess checks scopes and tenant isolation. The default tenant has the data of the earlier parts.
func browseAccess(o *operator) {
	o.send("GET /sessions?tenant=blog", 404, "text/html")
	tooLong := o.send("POST /sessions/find user="+strings.Repeat("a", 4096), 400, "text/html").Body.String()
	if !strings.Contains(tooLong, "exceeds 4096 bytes") {
		o.t.Errorf("the page for an oversized form = %s, want the limit", tooLong)
	}
	var created struct{ ID string }
	o.api(`POST /v1/sessions {"user":"Calm\u0020Seal"}`, 201, &created)
	o.page("GET /sessions/end?id="+created.ID, `href="/sessions?tenant=default&user=Calm+Seal">Cancel`)
	o.api(`PUT /v1/tenants/blog {"hosts":["blog.test"]}`, 201, nil)
	for _, scope := range []string{"write", "admin:blog"} {
		o.logIn(scope, "default")
		o.send("POST /cache/purge?what=/tea&tenant=default", 403, "text/html")
	}
	o.logIn("admin:blog", "blog")
	o.send("POST /cache/purge?what=http://BLOG.test/tea&tenant=default", 403, "text/html") // the URL selects no tenant
	o.page("POST /cache/purge?what=http://BLOG.test/tea&tenant=blog", `for the tenant "blog"`, "Confirmed by")
	o.expectAudit("console action", "tenant=blog")
	o.page("POST /cache/purge?what=http://localhost/&tenant=blog", `for the tenant "blog"`)
	o.logIn("read", "default")
	o.send("GET /cache", 403, "text/html")
	o.send("POST /cache/purge?what=/tea", 403, "text/html")
}
