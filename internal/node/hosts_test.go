package node

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"klatch/internal/access"
	"klatch/internal/tenant"
)

// With DNS rebinding, a site can resolve its own name to 127.0.0.1 and have its pages send requests to a node on the
// visitor's machine.
func TestAPIWithoutTokensRejectsCrossSiteRequests(t *testing.T) {
	tokens := filepath.Join(t.TempDir(), "tokens")
	secret, line, err := access.NewToken("test", "admin")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(tokens, []byte(line), 0o600); err != nil {
		t.Fatal(err)
	}
	open := startWithTenants(t, func(c *Config) { c.Hosts = tenant.Hosts{"shop.example": true} })
	closed := startWithTenants(t, func(c *Config) { c.Name, c.APITokens = "n2", tokens })
	for host, want := range map[string]struct{ public, admin int }{
		"localhost":      {http.StatusCreated, http.StatusOK},
		"127.0.0.1:7070": {http.StatusCreated, http.StatusOK},
		"[::1]:7070":     {http.StatusCreated, http.StatusOK},
		"shop.example":   {http.StatusCreated, http.StatusOK},
		// Tenant hosts cannot reach the admin API.
		"a.example":       {http.StatusCreated, http.StatusMisdirectedRequest},
		"evil.example":    {http.StatusMisdirectedRequest, http.StatusMisdirectedRequest},
		"localhost.evil":  {http.StatusMisdirectedRequest, http.StatusMisdirectedRequest},
		"127.0.0.1.evil.": {http.StatusMisdirectedRequest, http.StatusMisdirectedRequest},
	} {
		if got := open.send(t, "http", host, http.MethodPost, "/v1/sessions", `{}`); got.status != want.public {
			t.Errorf("%s: API status = %d, want %d", host, got.status, want.public)
		}
		if got := open.send(t, "admin", host, http.MethodGet, "/v1/cluster", ``); got.status != want.admin {
			t.Errorf("%s: admin API status = %d, want %d", host, got.status, want.admin)
		}
		if got := open.send(t, "admin", host, http.MethodGet, "/readyz",
			``); got.status == http.StatusMisdirectedRequest {
			t.Errorf("%s: GET /readyz = 421, want it served", host)
		}
	}
	if got := closed.send(t, "admin", "node.example", http.MethodGet, "/v1/cluster", ``,
		"Authorization: Bearer "+secret); got.status != http.StatusOK {
		t.Errorf("status with a token = %d, want 200", got.status)
	}
}
