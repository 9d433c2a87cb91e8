package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/moduletest"
	"klatch/module/backup"
)

// call sends a request to the admin listener and returns the response body. Headers have the form "Name: value".
func (s *servers) call(t *testing.T, method, target, body string, headers ...string) string {
	r := httptest.NewRequestWithContext(t.Context(), method, "http://localhost"+target, strings.NewReader(body))
	r.Header.Set("Klatch-Client", "test")
	r.RemoteAddr = "127.0.0.1:1"
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	s.admin().ServeHTTP(w, r)
	return w.Body.String()
}

// openReady returns the servers of a node that is ready.
func openReady(t *testing.T, store, origin string) *servers {
	s := newServers(origin)
	testkit.WaitFor(t, 30*time.Second, "a ready node", s.open(t, store).Ready)
	return s
}

func TestRulesSurviveARestore(t *testing.T) {
	const path, source, target = "/v1/tenants/shop", "sqlite:a/klatch.db", "sqlite:b/klatch.db"
	t.Chdir(t.TempDir())
	openReady(t, source, noOrigin).call(t, http.MethodPut, path, `{"settings":{"rules":"[{name: teapot, ttl: 2s}]"}}`)
	for _, command := range []string{"backup --store " + source, "restore --store " + target} {
		if _, err := moduletest.Run(t, backup.New(), strings.Fields("store "+command+" klatch.backup")...); err != nil {
			t.Fatal(err)
		}
	}
	got := openReady(t, target, noOrigin).call(t, http.MethodGet, path, "")
	if !strings.Contains(got, "teapot") {
		t.Errorf("rules after the restore = %s, want the rule teapot", got)
	}
}

func TestTenantListOmitsRules(t *testing.T) {
	s := openReady(t, "memory:", noOrigin)
	s.call(t, http.MethodPut, "/v1/tenants/shop",
		`{"hosts":["shop.test"],"settings":{"session.idle":"2h","rules":"[{name: teapot, ttl: 2s}]"}}`)
	got := s.call(t, http.MethodGet, "/tenants", "", "Accept: text/html")
	if !strings.Contains(got, "session.idle=2h") || strings.Contains(got, "teapot") {
		t.Errorf("got %s, want the value of session.idle, but not the rules", got)
	}
}
