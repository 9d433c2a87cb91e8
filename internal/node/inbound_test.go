package node

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/tenant"
	"klatch/internal/testkit/listenertest"
	"klatch/internal/testkit/testcert"
)

// listenerRig is two nodes with all listeners, one plaintext and one TLS.
type listenerRig struct {
	plain, secure *Node
	foreign       string // address of a program that uses a node's middleware

	mu   sync.Mutex  // guards seen
	seen http.Header // header of the last request to the program
}

func startListeners(t *testing.T) *listenerRig {
	rig := &listenerRig{}
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	writeCertificate(t, cert, key)
	start := func(change func(*Config)) *Node {
		return startWithTenants(t, func(c *Config) {
			c.Hosts = tenant.Hosts{"shop.example": true}
			change(c)
		})
	}
	rig.plain = start(func(*Config) {})
	rig.secure = start(func(c *Config) { c.Name, c.TLSCert, c.TLSKey = "n2", []string{cert}, []string{key} })
	program := httptest.NewServer(rig.plain.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rig.mu.Lock()
		defer rig.mu.Unlock()
		rig.seen = r.Header.Clone()
	})))
	t.Cleanup(program.Close)
	rig.foreign = program.Listener.Addr().String()
	return rig
}

// Requests with invalid hosts, in every form that HTTP allows and on every listener, must be rejected.
func TestListenersRejectInvalidHost(t *testing.T) {
	rig := startListeners(t)
	paths := map[string]string{
		"http": "/v1/documents/none", "admin": "/v1/cluster", "app": "/app",
	}
	for listener, path := range paths {
		listenertest.RejectsInvalidHosts(t, rig.plain.Address(listener), rig.secure.Address(listener), path)
	}
	status, _ := listenertest.HTTP1(t, rig.foreign, false, "GET / HTTP/1.1\nHost: a:b")
	if status != http.StatusBadRequest {
		t.Errorf("status from Middleware = %d, want 400", status)
	}
}

// writeCertificate writes a certificate for localhost and its key.
func writeCertificate(t *testing.T, cert, key string) {
	t.Helper()
	testcert.New(t).Issue(t, cert, key, time.Now().Add(time.Hour), "localhost", "localhost")
}

// The middleware must strip klatch control headers.
func TestUnauthenticatedClientsCannotControlNode(t *testing.T) {
	rig := startListeners(t)
	status, _ := listenertest.HTTP1(t, rig.foreign, false,
		"GET /steer HTTP/1.1\nHost: shop.example\nKlatch-Read-Only: true\n"+
			"klatch-tenant: a\nKlatch_Session: x\nKlatchy: 1")
	if status != http.StatusOK {
		t.Fatalf("status = %d, want 200", status)
	}
	for name := range rig.seen {
		if strings.HasPrefix(strings.ToLower(name), "klatch") && name != "Klatchy" {
			t.Errorf("header %s was forwarded, want it stripped", name)
		}
	}
	if rig.seen["Klatchy"] == nil {
		t.Errorf("forwarded header = %v, want Klatchy kept", rig.seen)
	}
}
