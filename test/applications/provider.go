package applications

import (
	"os/exec"
	"strconv"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// Provider is npm's oidc-provider with rotating refresh tokens. A refresh takes 100 ms. The applications call its
// UserInfo endpoint as their API, which takes 200 ms.
type Provider struct{ address string }

// StartProvider starts a provider. The namespace is nil for that of the test.
func StartProvider(t testing.TB, address string, namespace testcluster.Namespace) Provider {
	t.Helper()
	provider := Application{Name: "provider", Command: providerCommand}
	provider.StartServer(t, &Server{Address: address, Namespace: namespace})
	return Provider{address}
}

func providerCommand(t testing.TB, _ *Server) *exec.Cmd {
	cmd := exec.Command("node", find(t, "test/applications/express/provider.cjs"))
	cmd.Env = append(cmd.Environ(), "NODE_PATH="+find(t, "bin/oauth/node_modules"))
	return cmd
}

// Env returns the environment variable that connects an application to the provider.
func (p Provider) Env() string { return "ISSUER=http://" + p.address }

// Grant returns the first refresh token of a new grant.
func (p Provider) Grant(t testing.TB) string {
	t.Helper()
	return p.get(t, "/grant")
}

// Refreshes returns how many refreshes have been attempted.
func (p Provider) Refreshes(t testing.TB) int {
	t.Helper()
	count, err := strconv.Atoi(p.get(t, "/refreshes"))
	if err != nil {
		t.Fatal(err)
	}
	return count
}

func (p Provider) get(t testing.TB, path string) string {
	t.Helper()
	body, err := testcluster.Get(p.address, path, "")
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}
