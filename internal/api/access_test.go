package api

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/events"
	"klatch/internal/tenant"
	"klatch/proto"
)

// sites is a fake tenant table, keyed by name.
type sites map[string]*Tenant

func (s sites) ByHost(host string) (*Tenant, error) {
	return s.ByName(strings.TrimSuffix(host, ".example"))
}
func (s sites) ByName(name string) (*Tenant, error) {
	if t, ok := s[name]; ok {
		return t, nil
	}
	return nil, tenant.ErrUnknownHost
}

// callers creates one token per scope list. It returns a guard that accepts the tokens, and each list's Authorization
// header.
func callers(t *testing.T, scopes ...string) (*access.Guard, map[string]string) {
	t.Helper()
	var file strings.Builder
	headers := map[string]string{}
	for _, scope := range scopes {
		secret, line, err := access.NewToken(strings.ReplaceAll(scope, ":", "."), scope)
		if err != nil {
			t.Fatal(err)
		}
		file.WriteString(line + "\n")
		headers[scope] = "Bearer " + secret
	}
	known, err := access.ParseTokens([]byte(file.String()))
	if err != nil {
		t.Fatal(err)
	}
	guard := access.NewGuard(zap.NewNop())
	if err := guard.SetTokens(known); err != nil {
		t.Fatal(err)
	}
	return guard, headers
}

// stubbed returns a copy of table with every handler stubbed to return 418, which shows that the caller was
// authorized.
func stubbed(table Routes) Routes {
	stubs := Routes{}
	for pattern, o := range table {
		o.handle, o.byCookie = func(c Call) error { return c.write(http.StatusTeapot, nil) }, false
		stubs[pattern] = o
	}
	return stubs
}

func TestOperationsRequireScope(t *testing.T) {
	guard, headers := callers(t, "metrics", "read", "write", "admin", "read:shop", "write:shop", "admin:shop",
		"admin:blog")
	headers["wrong"], headers["none"] = "Bearer x", ""
	headers["basic"] = strings.Replace(headers["admin"], "Bearer", "Basic", 1)
	a := New(Options{Topology: alone{}, Metrics: http.NotFoundHandler(), Service: &admin.Service{
		Tenants: sites{"shop": {Name: "shop"}, "blog": {Name: "blog"}},
		Guard:   guard, Node: &fakeNode{}, Logger: zap.NewNop(),
	}})
	sent := 0
	smaller := map[access.Scope]string{access.Read: "metrics", access.Write: "read", access.Admin: "write"}
	for listener, find := range map[string]finder{"public": a.byHost, "admin": a.byHeader} {
		for _, table := range []Routes{stubbed(tenantRoutes()), stubbed(adminRoutes())} {
			front := a.front(nil, find, table)
			for pattern, methods := range table.byPath() {
				for method, o := range methods {
					status := func(caller string) int {
						r := httptest.NewRequestWithContext(t.Context(), method,
							strings.NewReplacer("{id}", "x", "{name}", "shop").Replace(pattern), nil)
						r.Host = "shop.example"
						sent++
						// Vary the address, since repeated failures from one are throttled.
						r.RemoteAddr = fmt.Sprintf("10.0.%d.%d:1", sent/256, sent%256)
						r.Header.Set("Klatch-Tenant", "shop")
						r.Header.Set("Authorization", headers[caller])
						w := httptest.NewRecorder()
						front.ServeHTTP(w, r)
						return w.Code
					}
					forOne := http.StatusTeapot
					if o.subject == wholeNode {
						forOne = http.StatusForbidden
					}
					want := map[string]int{
						"none": http.StatusUnauthorized, "wrong": http.StatusUnauthorized,
						"basic":      http.StatusUnauthorized,
						"admin:blog": http.StatusForbidden, "admin:shop": forOne, o.scope.String(): http.StatusTeapot,
						"admin": http.StatusTeapot,
					}
					if less := smaller[o.scope]; less != "" {
						want[less] = http.StatusForbidden
					}
					for caller, code := range want {
						if got := status(caller); got != code {
							t.Errorf("%s: %s %s by %s: status %d, want %d", listener, method, pattern, caller, got,
								code)
						}
					}
				}
			}
		}
	}
}

// A link preview sends only a URL, which may have a user and a password.
func TestBareReadsGetOnlyTheStatusWithoutTokens(t *testing.T) {
	a := New(Options{Topology: alone{}, Metrics: http.NotFoundHandler(), Service: &admin.Service{
		Tenants: sites{"": {Name: "default"}, "default": {Name: "default"}},
		Guard:   access.NewGuard(zap.NewNop()), Node: &fakeNode{}, Logger: zap.NewNop(),
	}})
	table := stubbed(tenantRoutes())
	maps.Copy(table, stubbed(adminRoutes()))
	front := a.front(nil, a.byHeader, table)
	var open []string
	for pattern := range table {
		path, isRead := strings.CutPrefix(pattern, "GET ")
		status := func(name, value string) int {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet,
				strings.NewReplacer("{id}", "x", "{name}", "default").Replace("http://localhost"+path), nil)
			r.Header.Set(name, value)
			w := httptest.NewRecorder()
			front.ServeHTTP(w, r)
			return w.Code
		}
		if !isRead {
			continue
		}
		if got := status("Klatch-Client", "curl"); got != http.StatusTeapot {
			t.Errorf("%s with the header: status %d, want it served", pattern, got)
		}
		if status("Authorization", "Basic YTpi") != http.StatusForbidden {
			open = append(open, path)
		}
	}
	slices.Sort(open)
	want := []string{
		"/debug/pprof/{name}", "/metrics", "/v1/cluster", "/v1/cluster/timeline", "/v1/members", "/v1/overview",
	}
	if !slices.Equal(open, want) {
		t.Errorf("a bare GET is served for %q, want %q", open, want)
	}
}

func TestByteOrderMarkIsNamed(t *testing.T) {
	got := newRig(t).expect(400, "POST", "/v1/sessions", "\ufeff{}")
	if detail := fmt.Sprint(got.body["detail"]); !strings.Contains(detail, "byte order mark") {
		t.Errorf("detail = %q, want it to name the byte order mark", detail)
	}
}

func TestApplicationsAreAuthorizedCallersOfPublicListener(t *testing.T) {
	guard, headers := callers(t, "read:shop", "read:blog")
	a := New(Options{Topology: alone{}, Service: &admin.Service{
		Tenants: sites{"shop": {Name: "shop"}}, Guard: guard, Node: &fakeNode{}, Logger: zap.NewNop(),
	}})
	for i, listener := range []http.Handler{a.Public(nil), a.Admin(nil)} {
		for j, caller := range []string{"read:shop", "read:blog", "none"} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://shop.example/v1/members", nil)
			r.RemoteAddr = fmt.Sprintf("10.0.%d.%d:1", i, j)
			r.Header.Set("Klatch-Tenant", "shop")
			r.Header.Set("Authorization", headers[caller])
			listener.ServeHTTP(httptest.NewRecorder(), r)
		}
	}
	if got, want := fmt.Sprint(a.Applications.Connected()), "[{10.0.0.0 read.shop}]"; got != want {
		t.Errorf("Connected() = %s, want %s", got, want)
	}
}

func TestHealthNeedsNoToken(t *testing.T) {
	r := newRig(t)
	r.api.Service.Guard, _ = callers(t, "admin")
	r.expect(http.StatusOK, http.MethodGet, "/readyz", "")
	r.expect(http.StatusOK, http.MethodGet, "/healthz", "")
	r.expectProblem(http.StatusUnauthorized, "unauthorized", http.MethodGet, "/v1/cluster", "")
}

// A single-tenant caller must not be able to enumerate other tenants.
func TestAuthorizationHidesUnknownTenants(t *testing.T) {
	guard, headers := callers(t, "read:shop", "read")
	a := New(Options{Topology: alone{}, Metrics: http.NotFoundHandler(), Service: &admin.Service{
		Tenants: sites{"blog": {Name: "blog"}},
		Guard:   guard, Node: &fakeNode{}, Logger: zap.NewNop(),
	}})
	for _, name := range []string{"blog", "nothing"} {
		for caller, want := range map[string]int{"read:shop": http.StatusForbidden,
			"read": map[string]int{"blog": http.StatusBadRequest, "nothing": http.StatusMisdirectedRequest}[name]} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/events", nil)
			r.Header.Set("Klatch-Tenant", name)
			r.Header.Set("Authorization", headers[caller])
			w := httptest.NewRecorder()
			a.Admin(nil).ServeHTTP(w, r)
			if w.Code != want {
				t.Errorf("%s of %s: status %d, want %d", name, caller, w.Code, want)
			}
		}
	}
}

func TestForbiddenAdvisesSelectingTheTokensTenant(t *testing.T) {
	guard, headers := callers(t, "read:shop")
	a := New(Options{Topology: alone{}, Service: &admin.Service{
		Tenants: sites{"blog": {Name: "blog"}}, Guard: guard, Node: &fakeNode{}, Logger: zap.NewNop(),
	}})
	const selectTenant, addScope = "valid for the tenant shop", "add the scope"
	for _, test := range []struct {
		listener          http.Handler
		method, url, want string
	}{
		{a.Public(nil), http.MethodGet, "http://blog.example/v1/members", selectTenant},
		{a.Public(nil), http.MethodGet, "http://unknown.example/v1/members", selectTenant},
		{a.Public(nil), http.MethodPost, "http://blog.example/v1/sessions", addScope},
		{a.Admin(nil), http.MethodGet, "/v1/events", selectTenant},
		{a.Admin(nil), http.MethodGet, "/v1/cluster", addScope},
	} {
		r := httptest.NewRequestWithContext(t.Context(), test.method, test.url, nil)
		r.Header.Set("Authorization", headers["read:shop"])
		w := httptest.NewRecorder()
		test.listener.ServeHTTP(w, r)
		if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), test.want) {
			t.Errorf("%s %s: got %d %s, want 403 with %q", test.method, test.url, w.Code, w.Body, test.want)
		}
	}
}

func TestEventStreamClosesOnTokenRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		guard, headers := callers(t, "read:shop")
		log := events.New(proto.Sender{Node: "n1", Incarnation: 1}, time.Now)
		defer log.Close()
		a := New(Options{Topology: alone{}, Metrics: http.NotFoundHandler(), Service: &admin.Service{
			Tenants: sites{"shop": {Name: "shop", Space: "shop"}}, Guard: guard, Events: log,
			Node: &fakeNode{}, Logger: zap.NewNop(),
		}})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/events?topic=tenant", nil)
		r.Header.Set("Klatch-Tenant", "shop")
		r.Header.Set("Authorization", headers["read:shop"])
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			a.Admin(nil).ServeHTTP(httptest.NewRecorder(), r)
		}()
		time.Sleep(time.Hour)
		select {
		case <-ended:
			t.Fatal("stream ended while its token was valid")
		default:
		}
		if err := guard.SetTokens(nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(heartbeat)
		synctest.Wait()
		select {
		case <-ended:
		default:
			t.Error("stream still open after its token was revoked")
		}
	})
}

func TestTenantAdminCannotChangeSharedSettings(t *testing.T) {
	r := newRig(t)
	guard, headers := callers(t, "admin", "admin:shop")
	r.api.Service.Guard = guard
	all, one := "Authorization: "+headers["admin"], "Authorization: "+headers["admin:shop"]
	r.expect(http.StatusCreated, http.MethodPut, "/v1/tenants/shop",
		`{"hosts":["shop.example"],"settings":{"limits.rate":5}}`, all)
	r.expect(http.StatusOK, http.MethodPut, "/v1/tenants/shop",
		`{"hosts":["shop.example"],"settings":{"limits.rate":5,"session.idle":"1h"}}`, one)
	for _, body := range []string{
		`{"hosts":["shop.example","bank.example"],"settings":{"limits.rate":5}}`,
		`{"hosts":["shop.example"],"settings":{"limits.rate":6}}`,
		`{"hosts":["shop.example"],"settings":{"limits.rate":5,"origin.url":"http://10.0.0.1"}}`,
	} {
		r.expectProblem(http.StatusForbidden, "forbidden", http.MethodPut, "/v1/tenants/shop", body, one)
		r.expect(http.StatusOK, http.MethodPut, "/v1/tenants/shop",
			`{"hosts":["shop.example"],"settings":{"limits.rate":5}}`, all)
	}
}
