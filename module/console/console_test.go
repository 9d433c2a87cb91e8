package console

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/cluster"
	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/api"
	"klatch/internal/appcache"
	"klatch/internal/events"
	"klatch/internal/module"
	"klatch/internal/node/agent"
	"klatch/internal/node/timeline"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/users"
	"klatch/internal/telemetry/vitals"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store/embedding"
	"klatch/store/memory"
)

// fakeCluster is a cluster of three nodes: n1, n2 and n3.
type fakeCluster struct {
	mu       sync.Mutex // guards the fields below
	dead     string
	deadFor  time.Duration
	problems []agent.Problem
	drained  []string
	removed  []string
	reset    []string

	sessions *sessiondb.Manager
}

func (f *fakeCluster) Members() (members []cluster.Member) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range []string{"n1", "n2", "n3"} {
		members = append(members, cluster.Member{
			Name: name, Address: "127.0.0.1:7946", Alive: name != f.dead, Self: name == "n1",
			Meta: proto.NodeMeta{State: proto.Ready, Admin: "[::]:7071"}, FailedFor: f.deadFor,
		})
	}
	return members
}

func (f *fakeCluster) Invoke(ctx context.Context, member string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var mux cluster.Mux
	cluster.Handle(&mux, agent.ReportMethod, func(_ context.Context, after int64) (agent.Report, error) {
		r := agent.Report{Ready: true, State: "ready", Problems: f.problems}
		for number := vitals.Number(time.Now()) - 10; number <= vitals.Number(time.Now()); number++ {
			if number > after {
				r.Samples = append(r.Samples,
					vitals.Sample{Number: number, Requests: vitals.Times{80: 50}, Reads: 10, Hits: 9})
			}
		}
		return r, nil
	})
	cluster.Handle(&mux, agent.DrainMethod, func(context.Context, agent.DrainRequest) (struct{}, error) {
		f.drained = append(f.drained, member)
		return struct{}{}, nil
	})
	return mux.Serve(ctx, m.Name, body)
}

func (*fakeCluster) Join(context.Context, ...string) (int, error) { return 0, errors.ErrUnsupported }

func (f *fakeCluster) RemoveMember(_ context.Context, name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removed = append(f.removed, name)
	return nil
}

func (f *fakeCluster) ByName(name string) (*api.Tenant, error) {
	name = cmp.Or(name, proto.DefaultTenant)
	tenant := &api.Tenant{Name: name, Space: name, Sessions: *f.sessions}
	if name != proto.DefaultTenant {
		tenant.Sessions = *f.sessions.ForTenant(name, sessiondb.Settings{})
	}
	return tenant, nil
}

func (f *fakeCluster) ByHost(host string) (*api.Tenant, error) {
	return f.ByName(strings.TrimSuffix(host, ".example"))
}

func newFakeCluster(t *testing.T) *fakeCluster {
	t.Helper()
	engine := record.New(record.Options{
		Store: memory.New(memory.Options{}), Publisher: fake.Publisher{}, Node: "n1", Writer: 1,
	})
	sessions, err := sessiondb.New(sessiondb.Options{Records: engine})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sessions.Close() })
	return &fakeCluster{sessions: sessions}
}

// modulePages stands in for another module.
func (f *fakeCluster) modulePages() page.Set {
	load := func(r page.Request) (any, error) { return r.TenantName(), nil }
	reset := func(r page.Request) (page.Plan, error) {
		return page.Plan{Title: "Reset " + r.TenantName() + "?", Run: func() (string, error) {
			f.reset = append(f.reset, r.Selected)
			return r.Receipt([]string{"n3"}, nil)
		}}, nil
	}
	return page.Set{
		Templates: fstest.MapFS{"pages/site.html": {Data: []byte(`{{define "main"}}Tenant {{.Data}}{{end}}`)}},
		Pages: []page.Page{
			{Path: "/site", Title: "Site", Need: admin.ViewTenant, Form: true, Data: true, Load: load},
		},
		Actions: []page.Action{{Path: "/site/reset", Need: admin.ManageData, Prepare: reset}},
	}
}

// fakeNode is the node n1.
type fakeNode struct{ agent.Node }

func (fakeNode) Name() string { return "n1" }

func (fakeNode) StoreMembers() []embedding.Member { return nil }

// serve returns a console without background tasks.
func serve(service *admin.Service, more page.Set) *console {
	c := newConsole()
	c.host = &module.Host{Admin: service, Pages: []page.Set{more}, Go: func(func(context.Context)) {}}
	c.hasTenants = func() bool { return true }
	_ = c.Serve() // never fails
	return c
}

type noCaches struct{ admin.ApplicationCaches }

func (noCaches) Status() (appcache.Role, []string) { return "", nil }

// withoutCluster returns a console that can only render templates and log visitors in.
func withoutCluster() *console {
	service := &admin.Service{Node: fakeNode{}, Guard: access.NewGuard(zap.NewNop()), Logger: zap.NewNop()}
	return serve(service, new(fakeCluster).modulePages())
}

// start serves a console. tokens is the content of the token file; if it is empty, no login is required.
func start(t *testing.T, tokens string) (*fakeCluster, *httptest.Server, *observer.ObservedLogs) {
	t.Helper()
	core, logs := observer.New(zap.ErrorLevel)
	guard := access.NewGuard(zap.NewNop())
	if tokens != "" {
		all, err := access.ParseTokens([]byte(tokens))
		if err != nil {
			t.Fatal(err)
		}
		if err := guard.SetTokens(all); err != nil {
			t.Fatal(err)
		}
	}
	f := newFakeCluster(t)
	service := &admin.Service{
		Node: fakeNode{}, Cluster: f, Guard: guard, Logger: zap.New(core), Tenants: f, ApplicationCaches: noCaches{},
		Events: events.New(proto.Sender{}, time.Now), Timeline: timeline.New(timeline.Options{}),
	}
	t.Cleanup(service.Close)
	c := serve(service, f.modulePages())
	server := httptest.NewServer(c.Handler("admin", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "for programs")
	})))
	t.Cleanup(server.Close)
	t.Cleanup(c.close)
	return f, server, logs
}

// browser is an HTTP client that keeps cookies and accepts HTML.
type browser struct {
	t      *testing.T
	client http.Client
	base   string
}

func open(t *testing.T, server *httptest.Server) *browser {
	jar, _ := cookiejar.New(nil) // never fails
	return &browser{t, http.Client{Jar: jar}, server.URL}
}

func (b *browser) send(method, path string, form url.Values, headers ...string) (*http.Response, string) {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), method, b.base+path, strings.NewReader(form.Encode()))
	if err != nil {
		b.t.Fatal(err)
	}
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	r.Header.Set("Accept", "text/html,application/xhtml+xml,*/*;q=0.8")
	if form != nil {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	response, err := b.client.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return response, string(body)
}

func (b *browser) expect(path string, want ...string) {
	b.t.Helper()
	response, body := b.send(http.MethodGet, path, nil)
	for _, text := range want {
		if !strings.Contains(body, text) {
			b.t.Errorf("GET %s: %s, want %q in: %s", path, response.Status, text, body)
		}
	}
}

func TestOverviewShowsClusterHealth(t *testing.T) {
	f, server, _ := start(t, "")
	b := open(t, server)
	b.expect("/", "All is well.", "All 3 nodes are ready.", "30</p>", "90 %</p>")
	b.expect("/nodes", "admin 127.0.0.1:7071")

	f.mu.Lock()
	f.dead = "n2"
	f.mu.Unlock()
	b.expect("/", "n2 has failed.", "2 of 3 nodes are ready.", "start it again")
	if _, body := b.send(http.MethodGet, "/", nil); strings.Contains(body, "members remove") {
		t.Errorf("overview = %s, want no advice to remove a node that has just failed", body)
	}

	f.mu.Lock()
	f.deadFor = time.Hour
	f.mu.Unlock()
	b.expect("/", "Only if n2 will never return, run klatch members remove n2")

	f.mu.Lock()
	f.dead, f.problems = "", []agent.Problem{{Name: "store-down", Text: "the store is unavailable: look at its load"}}
	f.mu.Unlock()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if _, body := b.send(http.MethodGet, "/", nil); strings.Contains(body, "look at its load") {
			break // the reports have been refreshed
		}
	}
	b.expect("/", "The store is unavailable.", "look at its load")
}

func TestHandlerPassesAPIRequestsThrough(t *testing.T) {
	_, server, _ := start(t, "")
	for _, accept := range []string{"*/*", "application/json", ""} {
		if _, body := open(t, server).send(http.MethodGet, "/", nil, "Accept: "+accept); body != "for programs" {
			t.Errorf("Accept %q: got %s, want the API's response", accept, body)
		}
	}
}

// An open page is updated without a reload.
func TestLivePageShowsFailedNode(t *testing.T) {
	f, server, _ := start(t, "")
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/", nil)
	r.Header.Set("Accept", "text/event-stream")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	lines := bufio.NewReader(response.Body)
	next := func() (content string) {
		for content == "" {
			line, err := lines.ReadString('\n')
			if data, ok := strings.CutPrefix(line, "data: "); ok {
				err = json.Unmarshal([]byte(data), &content)
			}
			if err != nil {
				t.Fatalf("read event: %v: %s", err, line)
			}
		}
		return content
	}
	if first := next(); !strings.Contains(first, "All is well.") {
		t.Errorf("first event = %s, want a healthy cluster", first)
	}
	f.mu.Lock()
	f.dead = "n3"
	f.mu.Unlock()
	for !strings.Contains(next(), "n3 has failed.") {
	}
}

// The page's script takes a silent stream for a frozen node.
func TestLivePageWithoutChangesGetsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withoutCluster()
		defer c.close()
		c.pages[len(c.pages)-1].Live = true // the module's page, which never changes
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/site", nil)
		r.Header.Set("Accept", "text/event-stream")
		r.Header.Set("Sec-Fetch-Site", "same-origin")
		w := httptest.NewRecorder()
		c.Handler("admin", http.NotFoundHandler()).ServeHTTP(w, r)
		if got := strings.Count(w.Body.String(), "event: heartbeat\ndata: "); got < 3 {
			t.Errorf("got %d heartbeats in five seconds, want at least 3: %s", got, w.Body)
		}
	})
}

func TestLoginWithToken(t *testing.T) {
	admin, adminLine, _ := access.NewToken("ops", "admin")
	reader, readerLine, _ := access.NewToken("guest", "read")
	f, server, logs := start(t, adminLine+"\n"+readerLine+"\n")
	b := open(t, server)
	b.expect("/nodes", "Log in")
	response, body := b.send(http.MethodPost, "/login", url.Values{"token": {"wrong"}})
	if response.StatusCode != http.StatusUnauthorized || !strings.Contains(body, "does not know the token") {
		t.Errorf("login with a wrong token = %s, want 401: %s", response.Status, body)
	}

	b.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	response, _ = b.send(http.MethodPost, "/login", url.Values{"token": {admin}, "to": {"//evil.example"}})
	cookies := response.Cookies()
	if response.Header.Get("Location") != "/" || len(cookies) != 1 {
		t.Fatalf("login = %+v, want a redirect to / and one cookie", response)
	}
	if c := cookies[0]; !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || strings.Contains(c.Value, admin) {
		t.Errorf("cookie = %s, want HttpOnly, SameSite=Strict and no token", c)
	}
	b.client.CheckRedirect = nil
	b.expect("/nodes", "Drain", "Log out ops")
	b.expect("/nodes/drain?node=n2", "Drain n2?")
	if len(f.drained) != 0 {
		t.Error("the confirmation page drained a node")
	}
	b.send(http.MethodPost, "/nodes/drain?node=n2", url.Values{})
	if !slices.Equal(f.drained, []string{"n2"}) ||
		logs.FilterField(zap.String("token", "ops")).FilterField(zap.String("action",
			"/nodes/drain?node=n2")).Len() != 1 {
		t.Errorf("drained %v and logged %v, want n2 and one audit entry", f.drained, logs.All())
	}
	b.send(http.MethodPost, "/logout", url.Values{})
	b.expect("/nodes", "Log in")

	guest := open(t, server)
	guest.send(http.MethodPost, "/login", url.Values{"token": {reader}})
	guest.expect("/", "All is well.")
	response, body = guest.send(http.MethodPost, "/nodes/drain?node=n2", url.Values{})
	if response.StatusCode != http.StatusForbidden || len(f.drained) != 1 {
		t.Errorf("drain with a read token = %s, want 403: %s", response.Status, body)
	}
}

func TestConsoleRejectsCrossSiteRequests(t *testing.T) {
	f, server, _ := start(t, "")
	b := open(t, server)
	for _, header := range []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site",
		"Origin: http://evil.example"} {
		response, _ := b.send(http.MethodPost, "/nodes/drain?node=n2", url.Values{}, "Sec-Fetch-Site: ", header)
		if response.StatusCode != http.StatusForbidden || len(f.drained) != 0 {
			t.Errorf("POST with %s = %s, want 403 and no drain", header, response.Status)
		}
	}
	for _, page := range []string{"/", "/nodes", "/login", "/nodes/drain?node=n2"} {
		response, body := b.send(http.MethodGet, page, nil)
		if response.StatusCode != http.StatusOK || !strings.Contains(body, "</html>") {
			t.Errorf("GET %s = %s, %q; want a page", page, response.Status, body)
		}
		policy := response.Header.Get("Content-Security-Policy")
		if !strings.Contains(policy, "frame-ancestors 'none'") ||
			!strings.HasPrefix(policy, "default-src 'none'; script-src 'self'; style-src 'self';") ||
			response.Header.Get("X-Frame-Options") != "DENY" {
			t.Errorf("%s: headers = %v, want a strict CSP and X-Frame-Options", page, response.Header)
		}
		if strings.Contains(body, "style=") || strings.Contains(body, "onclick") ||
			strings.Contains(body, "<script>") || strings.Contains(body, "//") && strings.Contains(body, "src=\"http") {
			t.Errorf("%s violates its CSP: %s", page, body)
		}
	}
}

func TestSessionsPageEndsUserSessions(t *testing.T) {
	f, server, _ := start(t, "")
	for _, label := range []string{"phone", "laptop"} {
		if _, err := f.sessions.Create(t.Context(), sessiondb.Draft{User: "ann", Label: label}); err != nil {
			t.Fatal(err)
		}
	}
	b := open(t, server)
	b.expect("/sessions?user=bob", "Sessions of bob", "No sessions match.")
	b.expect("/sessions?user=ann", "Sessions of ann", "phone", "laptop", "Log out everywhere")
	devices, err := users.Of(f.sessions.Scope).Devices(t.Context(), "ann")
	if err != nil {
		t.Fatal(err)
	}
	one := "/sessions/end?user=ann&id=" + url.QueryEscape(devices[0].ID)
	b.expect(one, "End one session of")
	b.send(http.MethodPost, one, url.Values{})
	if got, want := b.listed("/sessions?user=ann"), []string{devices[1].ID}; !slices.Equal(got, want) {
		t.Errorf("after ending one session, the list has %q, want %q", got, want)
	}
	b.send(http.MethodPost, "/sessions/end?user=ann", url.Values{})
	b.expect("/sessions?user=ann", "No sessions match.")
}

func TestBareRequestSeesNoSessionUntilAClick(t *testing.T) {
	f, server, _ := start(t, "")
	if _, err := f.sessions.Create(t.Context(), sessiondb.Draft{User: "ann", Label: "phone"}); err != nil {
		t.Fatal(err)
	}
	const bare = "Sec-Fetch-Site: "
	b := open(t, server)
	if _, body := b.send(http.MethodGet, "/sessions?user=ann", nil, bare); strings.Contains(body, "phone") {
		t.Errorf("a bare GET shows the session: %s", body)
	}
	form := url.Values{"to": {"/sessions?user=ann"}}
	if _, body := b.send(http.MethodPost, loginPath, form, bare); !strings.Contains(body, "phone") {
		t.Errorf("after the click, the page lacks the session: %s", body)
	}
}

func TestModuleAddsPageAndAction(t *testing.T) {
	f, server, _ := start(t, "")
	b := open(t, server)
	b.expect("/nodes", `<a href="/site">Site</a>`)
	b.expect("/site?tenant=shop", "Tenant shop")
	b.expect("/site/reset?tenant=shop", "Reset shop?", `href="/site?tenant=shop">Cancel`)
	_, body := b.send(http.MethodPost, "/site/reset?tenant=shop", url.Values{})
	if !strings.Contains(body, "Confirmed by n1, n2. Not yet by n3") || !slices.Equal(f.reset, []string{"shop"}) {
		t.Errorf("reset %v, want [shop] and a receipt: %s", f.reset, body)
	}
}

func TestLoginLimitIsPerToken(t *testing.T) {
	var all logins
	for all.add(&access.Token{Name: "metrics"}, time.Now()) != "" {
	}
	if all.add(&access.Token{Name: "ops"}, time.Now()) == "" {
		t.Error("ops cannot log in")
	}
}
