package secret

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"
)

// shake runs a TLS handshake, and returns the negotiated version and each side's error.
func shake(t *testing.T, server, client *tls.Config) (version uint16, atServer, atClient error) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ended := make(chan error, 1)
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			ended <- err
			return
		}
		defer conn.Close()
		ended <- errors.Join(conn.SetDeadline(time.Now().Add(10*time.Second)), tls.Server(conn, server).Handshake())
	}()
	conn, err := tls.Dial("tcp", listener.Addr().String(), client)
	if err != nil {
		return 0, <-ended, err
	}
	defer conn.Close()
	return conn.ConnectionState().Version, <-ended, nil
}

func config(t *testing.T, secrets ...Secret) *tls.Config {
	t.Helper()
	c, err := TLS(secrets)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTLSRequiresSharedSecret(t *testing.T) {
	ours, theirs := New(), New()
	anonymous := config(t, ours)
	anonymous.Certificates = nil
	for name, tt := range map[string]struct {
		server, client *tls.Config
		ok             bool
	}{
		"one secret":                     {config(t, ours), config(t, ours), true},
		"during a rotation":              {config(t, ours, theirs), config(t, theirs, ours), true},
		"another secret":                 {config(t, ours), config(t, theirs), false},
		"a client that trusts us anyway": {config(t, ours), config(t, theirs, ours), false},
		"a server with another secret":   {config(t, theirs, ours), config(t, ours), false},
		"no certificate":                 {config(t, ours), anonymous, false},
	} {
		version, atServer, atClient := shake(t, tt.server, tt.client)
		if tt.ok && (atServer != nil || atClient != nil || version != tls.VersionTLS13) {
			t.Errorf("%s: handshake = version %x, %v, %v, want TLS 1.3 without errors",
				name, version, atServer, atClient)
		}
		if !tt.ok && atServer == nil { // in TLS 1.3, the client learns of the rejection only later
			t.Errorf("%s: server error = nil (client: %v), want a rejection", name, atClient)
		}
	}
}
