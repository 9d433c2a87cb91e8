package console

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/access"
)

func TestPermissionsConfineTokenToTenants(t *testing.T) {
	const refused = "Not allowed"
	token, line, _ := access.NewToken("keeper", "read:blog,admin:shop")
	for _, c := range []struct{ request, formTenant, want string }{
		{"GET /nodes?tenant=shop", "", refused},
		{"POST /nodes/drain?node=n2&tenant=shop", "", refused},
		{"GET /sessions?user=ann", "", "No sessions match."},
		{"GET /sessions", "", "No sessions yet."},
		{"GET /sessions", "", "redis-cli --scan"},
		{"GET /sessions?user=ann&tenant=default", "", refused},
		{"GET /sessions?tenant=blog", "", refused},
		{"POST /sessions/detail?id=ID&tenant=default", "", refused},
		{"POST /sessions/detail?id=ID&tenant=default", "shop", "has never had it"},
		{"POST /sessions/find?tenant=shop", "default", refused},
		{"POST /sessions/end?user=ann&tenant=default", "", refused},
		{"POST /sessions/logout?tenant=default", "", refused},
		{"POST /sessions/logout", "", "Redis keys remain"},
		{"GET /site?tenant=blog", "", "Tenant blog"},
		{"GET /site/reset?tenant=shop", "", "Reset shop?"},
		{"POST /site/reset?tenant=shop", "bank", refused},
		{"GET /site/reset?tenant=bank", "", refused},
		{"POST /site/reset?tenant=blog", "", refused},
		{"GET /site/reset", "", "Reset shop?"},
		{"GET /tenants?tenant=default", "", refused},
	} {
		f, server, _ := start(t, line)
		method, path, _ := strings.Cut(strings.Replace(c.request, "ID", f.logInAnn(t).ID(), 1), " ")
		form := url.Values{}
		if c.formTenant != "" {
			form.Set("tenant", c.formTenant)
		}
		b := open(t, server)
		b.send(http.MethodPost, "/login", url.Values{"token": {token}, "to": {"/site"}})
		_, body := b.send(method, path, form)
		if !strings.Contains(body, c.want) || strings.Contains(body, `href="/nodes"`) {
			t.Errorf("%+v: got %s", c, body)
		}
	}
}

func TestLandingPageOfTenantTokenIsNoRefusal(t *testing.T) {
	token, line, _ := access.NewToken("keeper", "read:shop")
	tokens, err := access.ParseTokens([]byte(line))
	if err != nil {
		t.Fatal(err)
	}
	core, logs := observer.New(zap.WarnLevel)
	c := withoutCluster()
	c.host.Admin.Guard = access.NewGuard(zap.New(core))
	if err := c.host.Admin.Guard.SetTokens(tokens); err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct {
		path             string
		status, refusals int
	}{{"/", http.StatusSeeOther, 0}, {"/nodes", http.StatusForbidden, 1}} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, want.path, nil)
		r.Header = http.Header{"Accept": {"text/html"}, "Authorization": {"Bearer " + token}}
		w := httptest.NewRecorder()
		c.Handler("admin", http.NotFoundHandler()).ServeHTTP(w, r)
		if w.Code != want.status || logs.Len() != want.refusals {
			t.Errorf("got status %d and the refusals %v, want %+v", w.Code, logs.All(), want)
		}
	}
}
