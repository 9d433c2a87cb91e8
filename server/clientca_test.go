package server_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"klatch"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcert"
	"klatch/server"
)

const (
	documentPath = "/v1/documents/prices"
	maxWait      = time.Minute
)

// caller is an API client with a certificate, and with one open connection of each kind.
type caller struct {
	t       *testing.T
	address string
	config  *tls.Config
	clients map[string]*http.Client // by protocol
	socket  *websocket.Conn
	events  io.Reader
}

func connect(t *testing.T, authority *testcert.Authority, address string) *caller {
	certificate, err := tls.LoadX509KeyPair(issue(t, authority, "shop"))
	check(t, err)
	c := &caller{t: t, address: address, config: &tls.Config{
		Certificates: []tls.Certificate{certificate}, InsecureSkipVerify: true,
		ClientSessionCache: tls.NewLRUClientSessionCache(1),
	}}
	c.clients = map[string]*http.Client{"HTTP/1.1": c.newClient(false), "HTTP/2": c.newClient(true)}

	dialer := websocket.Dialer{TLSClientConfig: c.config, Subprotocols: []string{"klatch.v1"}}
	socket, upgrade, err := dialer.Dial("wss://"+address+"/v1/socket", nil)
	check(t, err)
	defer upgrade.Body.Close()
	t.Cleanup(func() { socket.Close() })
	check(t, socket.SetReadDeadline(time.Now().Add(maxWait)))
	c.socket = socket

	stream, err := c.newClient(false).Get("https://" + address + "/v1/events?topic=document:prices")
	check(t, err)
	t.Cleanup(func() { stream.Body.Close() })
	if stream.StatusCode != http.StatusOK || !stream.TLS.DidResume {
		t.Fatalf("event stream: %s, resumed = %t; want 200 on a resumed session", stream.Status, stream.TLS.DidResume)
	}
	c.events = stream.Body
	c.expect(http.StatusOK)
	return c
}

func (c *caller) newClient(http2 bool) *http.Client {
	transport := &http.Transport{TLSClientConfig: c.config.Clone(), ForceAttemptHTTP2: http2}
	c.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: maxWait}
}

// get returns the status of a read, or zero if the handshake fails.
func (c *caller) get(client *http.Client) (status int, closes bool) {
	response, err := client.Get("https://" + c.address + documentPath)
	if err != nil {
		return 0, true
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	check(c.t, err)
	return response.StatusCode, response.Close
}

// expect checks the status of a read on each open connection.
func (c *caller) expect(want int) {
	c.t.Helper()
	for protocol, client := range c.clients {
		got, closes := c.get(client)
		if got != want {
			c.t.Errorf("%s: status %d, want %d", protocol, got, want)
		}
		if protocol == "HTTP/1.1" && closes != (want == http.StatusUnauthorized) {
			c.t.Errorf("%s: connection closes = %t, want that only with 401", protocol, closes)
		}
	}
	check(c.t, c.socket.WriteJSON(map[string]any{"id": 1, "method": "GET", "path": documentPath}))
	var response struct{ Status int }
	if err := c.socket.ReadJSON(&response); err != nil || response.Status != want {
		c.t.Fatalf("WebSocket: status %d, %v; want %d", response.Status, err, want)
	}
}

// expectRevoked waits for the reload, and checks that all connections end. publish causes an event.
func (c *caller) expectRevoked(publish func()) {
	c.t.Helper()
	testkit.WaitFor(c.t, maxWait, "the node to refuse a resumed TLS session", func() bool {
		client := c.newClient(false)
		defer client.CloseIdleConnections()
		status, _ := c.get(client)
		return status != http.StatusOK
	})
	c.expect(http.StatusUnauthorized)
	if _, _, err := c.socket.ReadMessage(); !websocket.IsUnexpectedCloseError(err) {
		c.t.Errorf("WebSocket after the 401: %v, want it closed", err)
	}
	publish()
	if _, err := io.Copy(io.Discard, c.events); err != nil {
		c.t.Errorf("event stream: %v, want its end", err)
	}
}

func issue(t *testing.T, authority *testcert.Authority, name string) (cert, key string) {
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	authority.Issue(t, cert, key, time.Now().Add(time.Hour), name, "127.0.0.1")
	return cert, key
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Both CAs have the same name, and so have their callers. The second CA is the control, until it is removed too.
func TestRemovingClientCAEndsItsConnections(t *testing.T) {
	t.Parallel()
	first, second := testcert.New(t), testcert.New(t)
	bundle, tokens := filepath.Join(t.TempDir(), "ca.pem"), filepath.Join(t.TempDir(), "tokens")
	trust := func(authorities ...*testcert.Authority) {
		var all []byte
		for _, authority := range authorities {
			text, err := os.ReadFile(authority.File)
			check(t, err)
			all = append(all, text...)
		}
		check(t, os.WriteFile(bundle, all, 0o600))
	}
	trust(first, second)
	check(t, os.WriteFile(tokens, []byte("shop - admin\n"), 0o600))
	cert, key := issue(t, first, "node")
	servers := server.New(server.Options{})
	node := open(t, klatch.Config{Store: "memory:", Servers: servers, Settings: map[string]string{
		"http": "127.0.0.1:0", "admin": "127.0.0.1:0", "api-tokens": tokens,
		"tls.cert": cert, "tls.key": key, "tls.client-ca": bundle,
	}})
	var prices klatch.Document
	publish := func() {
		prices.Body = append(prices.Body, '1')
		check(t, node.Documents().Put(t.Context(), "prices", &prices))
	}
	publish()
	var ofFirst, ofSecond []*caller
	for _, listener := range []string{"http", "admin"} {
		ofFirst = append(ofFirst, connect(t, first, servers.Address(listener)))
		ofSecond = append(ofSecond, connect(t, second, servers.Address(listener)))
	}

	trust(second)
	for _, c := range ofFirst {
		c.expectRevoked(publish)
	}
	for _, c := range ofSecond {
		c.expect(http.StatusOK)
	}
	trust()
	for _, c := range ofSecond {
		c.expectRevoked(publish)
	}
}
