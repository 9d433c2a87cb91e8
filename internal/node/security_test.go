package node

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/access"
)

// The tests in this file verify claims made in SECURITY.md.

func privateFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "private")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestTokenScopesLimitBackups(t *testing.T) {
	secrets, lines := map[string]string{}, ""
	for i, scope := range []string{"metrics", "read", "write", "admin", "write:shop", "admin:shop"} {
		token, line, err := access.NewToken(fmt.Sprint("t", i), scope)
		if err != nil {
			t.Fatal(err)
		}
		secrets[scope], lines = token, lines+line+"\n"
	}
	config := valid()
	config.APITokens = privateFile(t, lines)
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	noError(t, err)
	t.Cleanup(func() { _ = n.stop(t.Context()) })
	awaitState(t, n, "ready")
	bearer := func(scope string) string { return "Authorization: Bearer " + secrets[scope] }
	got := n.send(t, "admin", "localhost", "PUT", "/v1/tenants/shop", `{"hosts":["shop.example"]}`, bearer("admin"))
	if got.status >= 300 {
		t.Fatalf("create a tenant = %d %s", got.status, got.text)
	}
	for scope := range secrets {
		got := n.send(t, "admin", "localhost", "GET", "/v1/store/backup", "", bearer(scope), "Klatch-Tenant: shop")
		if allowed := got.status == 200; allowed != (scope == "admin") {
			t.Errorf("backup with the scope %s = %d, want 200 only for admin", scope, got.status)
		}
	}
}
