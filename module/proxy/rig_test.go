package proxy

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/module"
	"klatch/internal/node"
	"klatch/internal/tenant"
	"klatch/internal/testkit"
	"klatch/server"
)

func TestMain(m *testing.M) {
	// memberlist's goroutines linger after Shutdown returns.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// texts holds settings by key.
type texts = map[string]string

func parse(given texts) (config.Config, error) { return config.Schema{new(settings)}.Parse(given) }

// testNode is a running node with the module.
type testNode struct {
	*node.Node
	service *service
	tenants *node.Tenants
	stop    func() // shuts the node down; the test's cleanup calls it too
}

// startNode starts a node with a proxy listener, and waits until it is ready.
func startNode(t testing.TB, given texts, logger *zap.Logger, changes ...func(*config.Config)) *testNode {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	all := texts{
		"name": "n1", "store.url": "memory:", "drain-grace": "0s", "origin.url": "http://127.0.0.1:1",
		"http": anyPort, "admin": anyPort, "gossip": anyPort, "proxy.listen": anyPort,
	}
	maps.Copy(all, given)
	cfg, err := parse(all)
	if err != nil {
		t.Fatal(err)
	}
	for _, change := range changes {
		change(&cfg)
	}
	s := &service{}
	servers := server.New(server.Options{Modules: []server.Module{module.Factory(func() module.Module { return s })}})
	n, err := node.Start(t.Context(), cfg, node.ServersOf(servers), "test", logger)
	if err != nil {
		t.Fatal(err)
	}
	stop := sync.OnceFunc(func() {
		http.DefaultClient.CloseIdleConnections()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if err := n.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	testkit.Eventually(t, 30*time.Second, func() error {
		if ready, state := n.Ready(); !ready {
			return errors.New(state)
		}
		return nil
	})
	return &testNode{Node: n, service: s, tenants: s.host.Tenants, stop: stop}
}

// startWithTenants starts a node with two tenants, a and b, whose hosts are a.example and b.example.
func startWithTenants(t testing.TB, given texts) *testNode {
	t.Helper()
	n := startNode(t, given, zap.NewNop())
	<-n.tenants.Loaded()
	_, err := n.tenants.Put(t.Context(), tenant.Condition{}, tenant.Draft{Name: "a", Hosts: []string{"a.example"}},
		tenant.Draft{Name: "b", Hosts: []string{"b.example"}})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (n *testNode) gossipAddress() string { return n.service.host.Members.Cluster.Address() }

// serve starts an origin and returns its URL.
func serve(t *testing.T, handler http.HandlerFunc) string {
	origin := httptest.NewServer(handler)
	t.Cleanup(origin.Close)
	return origin.URL
}

// fileWith returns the path of a temporary file with the given text.
func fileWith(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

type reply struct {
	status int
	header http.Header
	text   string
}

// send sends a request with the given Host to one of the node's listeners. Headers have the form "Name: value".
func (n *testNode) send(t *testing.T, listener, host, method, path, body string, headers ...string) reply {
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
