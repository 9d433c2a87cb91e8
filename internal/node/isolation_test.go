package node

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/tenant"
)

// startWithTenants starts a node with two tenants, a and b, whose hosts are a.example and b.example.
func startWithTenants(t *testing.T, change func(*Config)) *Node {
	t.Helper()
	config := valid()
	change(&config)
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	<-n.tenants.Loaded()
	_, err = n.tenants.Put(t.Context(), tenant.Condition{},
		tenant.Draft{Name: "a", Hosts: []string{"a.example"}}, tenant.Draft{Name: "b", Hosts: []string{"b.example"}})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

type reply struct {
	status int
	header http.Header
	text   string
}

// send sends a request with the given Host to one of the node's listeners. Headers have the form "Name: value".
func (n *Node) send(t *testing.T, listener, host, method, path, body string, headers ...string) reply {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Address(listener)+path,
		strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	request.Host = host
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		request.Header.Set(name, value)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return reply{response.StatusCode, response.Header, string(text)}
}

// This test tries every way of reaching tenant a's data through tenant b. Each response must be indistinguishable from
// the one for a nonexistent ID.
func TestTenantDataIsIsolated(t *testing.T) {
	n := startWithTenants(t, func(*Config) {})
	made := n.send(t, "http", "a.example", http.MethodPost, "/v1/sessions",
		`{"attributes":{"secret":1},"user":"ann"}`)
	var session struct{ ID, Secret, Version string }
	if err := json.Unmarshal([]byte(made.text), &session); err != nil || made.status != http.StatusCreated {
		t.Fatalf("create session = %d %s, want 201", made.status, made.text)
	}
	var lease struct{ Token string }
	leased := n.send(t, "http", "a.example", http.MethodPost, "/v1/sessions/"+session.ID+"/lock", `{}`)
	if err := json.Unmarshal([]byte(leased.text), &lease); err != nil || leased.status != http.StatusOK {
		t.Fatalf("acquire lease = %d %s, want 200", leased.status, leased.text)
	}
	n.send(t, "http", "a.example", http.MethodPut, "/v1/documents/doc", `secret`)
	visited := n.send(t, "app", "a.example", http.MethodPost, "/app", "")
	cookie, _, _ := strings.Cut(visited.header.Get("Set-Cookie"), ";")
	nobody := strings.Repeat("A", len(session.ID))

	for name, attempt := range map[string]struct {
		listener, method, path, body string
		headers                      []string
	}{
		"read by id":              {"http", http.MethodGet, "/v1/sessions/ID", "", nil},
		"read what the store has": {"http", http.MethodGet, "/v1/sessions/ID?consistency=latest", "", nil},
		"name the other tenant":   {"http", http.MethodGet, "/v1/sessions/ID", "", []string{"Klatch-Tenant: a"}},
		"name the other's host": {
			"http", http.MethodGet, "/v1/sessions/ID", "", []string{
				"X-Forwarded-Host: a.example", "Forwarded: host=a.example",
			},
		},
		"change by id": {"http", http.MethodPatch, "/v1/sessions/ID", `{"secret":2}`, nil},
		"replace by id": {
			"http", http.MethodPut, "/v1/sessions/ID", `{}`,
			[]string{`If-Match: "` + session.Version + `"`},
		},
		"delete by id": {"http", http.MethodDelete, "/v1/sessions/ID", "", nil},
		"new id": {
			"http", http.MethodPost, "/v1/session/rotate", "{}", []string{"Klatch-Session: SECRET"},
		},
		"read by secret":   {"http", http.MethodGet, "/v1/session", "", []string{"Klatch-Session: SECRET"}},
		"delete by secret": {"http", http.MethodDelete, "/v1/session", "", []string{"Klatch-Session: SECRET"}},
		"take the lease":   {"http", http.MethodPost, "/v1/sessions/ID/lock", "{}", nil},
		"renew the lease": {
			"http", http.MethodPut, "/v1/sessions/ID/lock", "{}", []string{"Klatch-Lock: " + lease.Token},
		},
		"free the lease": {
			"http", http.MethodDelete, "/v1/sessions/ID/lock", "", []string{"Klatch-Lock: " + lease.Token},
		},
		"change under the lease": {
			"http", http.MethodPatch, "/v1/sessions/ID", `{"secret":2}`, []string{"Klatch-Lock: " + lease.Token},
		},
		"list a user's sessions":   {"http", http.MethodGet, "/v1/users/USER/sessions", "", nil},
		"revoke a user's sessions": {"http", http.MethodDelete, "/v1/users/USER/sessions", "", nil},
		"read a document":          {"http", http.MethodGet, "/v1/documents/DOC", "", nil},
		"delete a document":        {"http", http.MethodDelete, "/v1/documents/DOC", "", []string{"If-Match: *"}},
		"by the admin listener":    {"admin", http.MethodGet, "/v1/sessions/ID", "", []string{"Klatch-Tenant: b"}},
		"as the default tenant":    {"admin", http.MethodGet, "/v1/sessions/ID", "", nil},
		"with the cookie":          {"app", http.MethodGet, "/app", "", []string{"Cookie: COOKIE"}},
		"change with the cookie":   {"app", http.MethodPut, "/app", "", []string{"Cookie: COOKIE"}},
		"end with the cookie":      {"app", http.MethodDelete, "/app", "", []string{"Cookie: COOKIE"}},
	} {
		t.Run(name, func(t *testing.T) {
			// Normalize values echoed from the request.
			sameWords := strings.NewReplacer("ann", "nobody", `"doc"`, `"none"`)
			as := func(id, secret, cookie, user, document string) reply {
				words := strings.NewReplacer("ID", id, "SECRET", secret, "COOKIE", cookie, "USER", user, "DOC",
					document)
				headers := make([]string, len(attempt.headers))
				for i, header := range attempt.headers {
					headers[i] = words.Replace(header)
				}
				return n.send(t, attempt.listener, "b.example", attempt.method, words.Replace(attempt.path),
					attempt.body, headers...)
			}
			got, want := as(session.ID, session.Secret, cookie, "ann", "doc"), as(nobody, nobody, "klatch="+nobody,
				"nobody", "none")
			if got.status != want.status || sameWords.Replace(got.text) != want.text {
				t.Errorf("got %d %s, want %d %s as for a nonexistent ID", got.status, got.text, want.status, want.text)
			}
		})
	}

	if still := n.send(t, "http", "a.example", http.MethodGet, "/v1/sessions/"+session.ID+"?consistency=latest",
		""); !strings.Contains(still.text, `"secret":1`) {
		t.Errorf("the session was changed or ended: %d %s", still.status, still.text)
	}
	if still := n.send(t, "http", "a.example", http.MethodGet, "/v1/documents/doc", ""); still.text != "secret" {
		t.Errorf("the document was changed: %d %s", still.status, still.text)
	}
	if still := n.send(t, "app", "a.example", http.MethodGet, "/app", "",
		"Cookie: "+cookie); still.status != http.StatusOK {
		t.Errorf("the session of the cookie has ended: %d %s", still.status, still.text)
	}
}

// A subscriber of tenant b must receive only b's events while both tenants write.
func TestTenantEventsAreIsolated(t *testing.T) {
	n := startWithTenants(t, func(*Config) {})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet,
		"http://"+n.Address("http")+"/v1/events?topic=tenant&topic=document:same&topic=user:ann", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	request.Host = "b.example"
	stream, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	for _, host := range []string{"a.example", "b.example"} {
		n.send(t, "http", host, http.MethodPut, "/v1/documents/same", host)
		n.send(t, "http", host, http.MethodPost, "/v1/sessions", `{"user":"ann"}`)
		n.send(t, "http", host, http.MethodPut, "/v1/documents/last-of-"+host, "")
	}
	received, buffer := "", make([]byte, 4096)
	for !strings.Contains(received, "last-of-b.example") {
		read, err := stream.Body.Read(buffer)
		received += string(buffer[:read])
		if err != nil {
			t.Fatalf("%v after %s", err, received)
		}
	}
	if strings.Contains(received, "last-of-a.example") || strings.Count(received, "event: created") != 3 {
		t.Errorf("events = %s, want only those of b", received)
	}
}

func TestTenantRecreatedStartsEmpty(t *testing.T) {
	n := startWithTenants(t, func(*Config) {})
	made := n.send(t, "http", "a.example", http.MethodPost, "/v1/sessions", `{}`)
	n.send(t, "http", "a.example", http.MethodPut, "/v1/documents/doc", `old`)
	paths := []string{made.header.Get("Location"), "/v1/documents/doc"}
	if _, err := n.tenants.Remove(t.Context(), "a", tenant.Condition{}); err != nil {
		t.Fatal(err)
	}
	if _, err := n.tenants.Put(t.Context(), tenant.Condition{},
		tenant.Draft{Name: "a", Hosts: []string{"a.example"}}); err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		if got := n.send(t, "http", "a.example", http.MethodGet, path, ""); got.status != http.StatusNotFound {
			t.Errorf("%s: %d %s", path, got.status, got.text)
		}
	}
}

// Removing a tenant must close its event streams.
func TestTenantRemovalDisconnectsSubscribers(t *testing.T) {
	n := startWithTenants(t, func(*Config) {})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // less than the stream's heartbeat
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet,
		"http://"+n.Address("http")+"/v1/events?topic=tenant", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	request.Host = "a.example"
	stream, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	if _, err := n.tenants.Put(t.Context(), tenant.Condition{},
		tenant.Draft{Name: "a", Hosts: []string{"a.example"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := n.tenants.Remove(t.Context(), "a", tenant.Condition{}); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(stream.Body); err != nil {
		t.Errorf("reading the stream = %v, want EOF", err)
	}
}

func TestHostsWithoutATenant(t *testing.T) {
	for _, refuse := range []bool{false, true} {
		n := startWithTenants(t, func(c *Config) {
			if refuse {
				c.Hosts = tenant.Hosts{"shop.example": true, ".shop.example": true}
			}
		})
		for listener, path := range map[string]string{"http": "/v1/sessions", "app": "/app"} {
			want := http.StatusCreated
			if refuse || listener == "http" { // an API without tokens accepts only known hosts
				want = http.StatusMisdirectedRequest
			}
			if got := n.send(t, listener, "unknown.example", http.MethodPost, path, `{}`); got.status != want {
				t.Errorf("%s: refuse %v: %d %s", listener, refuse, got.status, got.text)
			}
		}
		if got := n.send(t, "http", "unknown.example", http.MethodGet, "/readyz",
			""); got.status == http.StatusMisdirectedRequest {
			t.Error("GET /readyz with an unknown host = 421, want it served")
		}
		if got := n.send(t, "admin", "", http.MethodGet, "/v1/sessions/x", "",
			"Klatch-Tenant: nobody"); got.status != http.StatusNotFound || !strings.Contains(got.text, "tenant-gone") {
			t.Errorf("unknown tenant = %d %s, want 404 tenant-gone", got.status, got.text)
		}
	}
}

func TestTenantHasItsOwnSettings(t *testing.T) {
	n := startWithTenants(t, func(c *Config) { c.Limits.Rate = 1000 })
	settings := map[string]string{
		"session.idle": "7m", "session.per-user": "1", "session.over-limit": "refuse", "cookie.name": "sid",
		"cookie.same-site": "strict",
	}
	put := func() {
		t.Helper()
		draft := tenant.Draft{Name: "a", Hosts: []string{"a.example"}, Settings: settings}
		if _, err := n.tenants.Put(t.Context(), tenant.Condition{}, draft); err != nil {
			t.Fatal(err)
		}
	}
	put()
	if got := n.send(t, "http", "a.example", http.MethodPost, "/v1/sessions",
		`{"user":"ann"}`); !strings.Contains(got.text, `"idle":"7m"`) {
		t.Errorf("session.idle: %s", got.text)
	}
	if got := n.send(t, "http", "a.example", http.MethodPost, "/v1/sessions",
		`{"user":"ann"}`); got.status != http.StatusConflict {
		t.Errorf("session.per-user: %d %s", got.status, got.text)
	}
	if got := n.send(t, "app", "a.example", http.MethodPost, "/app",
		"").header.Get("Set-Cookie"); !strings.HasPrefix(got, "sid=") || !strings.HasSuffix(got, "SameSite=Strict") {
		t.Errorf("cookie.*: %s", got)
	}
	settings = map[string]string{"limits.rate": "0.001"}
	put()
	n.send(t, "http", "a.example", http.MethodGet, "/v1/documents/x", "")
	if got := n.send(t, "http", "a.example", http.MethodGet, "/v1/documents/x",
		""); got.status != http.StatusTooManyRequests || got.header.Get("Retry-After") == "" {
		t.Errorf("limits.rate: %d %s", got.status, got.text)
	}
	if got := n.send(t, "http", "b.example", http.MethodGet, "/v1/documents/x", ""); got.status != http.StatusNotFound {
		t.Errorf("another tenant: %d %s", got.status, got.text)
	}
}

func TestTenantCookieIsValidForBrowsers(t *testing.T) {
	n := startWithTenants(t, func(c *Config) { c.Cookie.Domain = "shop.example" })
	for domain, good := range map[string]bool{"shop.example": false, "": true} {
		settings := map[string]string{"cookie.name": "__Host-id", "cookie.domain": domain}
		_, err := n.tenants.Put(t.Context(), tenant.Condition{}, tenant.Draft{
			Name: "a", Hosts: []string{"a.example"}, Settings: settings,
		})
		if (err == nil) != good {
			t.Errorf("cookie __Host-id with the domain %q: %v", domain, err)
		}
	}
}
