package console

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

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
		{"GET /users", "", "No users yet."},
		{"GET /sessions?user=ann&tenant=default", "", refused},
		{"GET /sessions?tenant=blog", "", refused},
		{"POST /sessions/detail?id=ID&tenant=default", "", refused},
		{"POST /sessions/detail?id=ID&tenant=default", "shop", "has never had it"},
		{"POST /sessions/find?tenant=shop", "default", refused},
		{"POST /sessions/end?user=ann&tenant=default", "", refused},
		{"GET /site?host=blog.example", "", "Tenant blog"},
		{"POST /site?host=bank.example", "shop", refused},
		{"GET /site?host=bank.example&tenant=shop", "", refused},
		{"POST /site/reset?host=blog.example&tenant=shop", "", refused},
		{"GET /site/reset", "", "Reset shop?"},
		{"GET /requests?tenant=", "", "requests of shop"},
		{"GET /requests?tenant=default", "", refused},
		{"GET /tenants?tenant=default", "", refused},
	} {
		f, server, _ := start(t, line) // a fresh console, since repeated failures are throttled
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
