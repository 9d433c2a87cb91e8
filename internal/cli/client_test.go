package cli

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"
)

// tappedConn notes whether a client writes the token.
type tappedConn struct {
	net.Conn
	sawToken *atomic.Bool
}

func (c tappedConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("Bearer secret")) {
		c.sawToken.Store(true)
	}
	return c.Conn.Write(p)
}

func TestClientSendsNoPlainTokenToNodeWithTLS(t *testing.T) {
	tokenFile := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(tokenFile, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, withTLS := range []bool{false, true} {
		node := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		if withTLS {
			node.StartTLS()
		} else {
			node.Start()
		}
		defer node.Close()
		var sawToken atomic.Bool
		var client Client
		cmd := client.Command(&cobra.Command{}, func(ctx context.Context, _ []string) error {
			dial := func(context.Context, string, string) (net.Conn, error) {
				conn, err := net.Dial("tcp", node.Listener.Addr().String())
				return tappedConn{conn, &sawToken}, err
			}
			client.HTTP.Transport = &http.Transport{DialContext: dial}
			_, err := client.Get(ctx, "/v1/status", nil)
			return err
		})
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		cmd.SetArgs([]string{"--admin", "web1.example:7071", "--token-file", tokenFile})
		err := cmd.ExecuteContext(t.Context())
		refused := err != nil && strings.Contains(err.Error(), "speaks TLS")
		if refused != withTLS || sawToken.Load() == withTLS {
			t.Errorf("TLS %t: got %v, token in the clear: %t; want the token only without TLS",
				withTLS, err, sawToken.Load())
		}
	}
}
