package netsim

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
)

// Listener is a [net.Listener] on a network of its own, for testing a server in a testing/synctest bubble. Unlike those
// of [net.Pipe], its connections are buffered, so a client can pipeline requests.
type Listener struct {
	server, client *Transport
	closed         context.Context
	close          context.CancelFunc
}

// Listen returns a listener at a simulated loopback address. Its connections are reset when the test ends.
func Listen(t testing.TB) *Listener {
	t.Helper()
	network := New(Options{})
	t.Cleanup(network.Close)
	transport := func(address string) *Transport {
		transport, err := network.Transport(netip.MustParseAddrPort(address))
		if err != nil {
			t.Fatal(err)
		}
		return transport
	}
	l := &Listener{server: transport("127.0.0.1:7070"), client: transport("127.0.0.1:1")}
	l.closed, l.close = context.WithCancel(context.Background())
	return l
}

// Dial connects to the listener. It ignores its arguments, which let it serve as [http.Transport.DialContext].
func (l *Listener) Dial(_ context.Context, _, _ string) (net.Conn, error) {
	return l.client.DialTimeout(l.Addr().String(), 0)
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.server.streams:
		return conn, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.close()
	return l.server.Shutdown()
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.server.node.tcp }

// NewServer is like [httptest.NewServer], but uses a [Listener]. Only the server's own Client can reach it. The server
// is closed when the test ends.
func NewServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	listener := Listen(t)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
	server.Client().Transport.(*http.Transport).DialContext = listener.Dial
	return server
}
