package upstream

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"klatch/internal/testkit"
)

// dropPackets makes a socket discard all that arrives, without acknowledging it.
func dropPackets(t *testing.T, conn *net.TCPConn) {
	raw, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	acceptNothing := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	var refused error
	err = raw.Control(func(fd uintptr) {
		refused = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, acceptNothing)
	})
	if errors.Join(err, refused) != nil {
		testkit.Unavailable(t, "socket filters are not permitted; run as root")
	}
}

func TestDoReplacesSilentHTTP2Connection(t *testing.T) {
	testkit.Integration(t)
	server := httptest.NewUnstartedServer(http.HandlerFunc(echo))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	defer server.CloseClientConnections()
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	r := newRig(t, "https://example.com:"+port)
	r.resolveTo("127.0.0.1")
	r.tls.RootCAs = x509.NewCertPool()
	r.tls.RootCAs.AddCert(server.Certificate())
	var first atomic.Pointer[net.TCPConn]
	r.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			first.CompareAndSwap(nil, conn.(*net.TCPConn))
		}
		return conn, err
	}
	post := func() error { return r.send("POST", "/", "x").err }
	if err := post(); err != nil {
		t.Fatal(err)
	}
	dropPackets(t, first.Load())
	testkit.Eventually(t, 30*time.Second, post)
}
