package postgres

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"klatch/internal/testkit/testcert"
	"klatch/store"
)

// meetImpostor opens a store with the given query, and returns the error. The server has a certificate for "elsewhere",
// unless authority is nil, and asks for the password. stolen is what it gets.
func meetImpostor(t *testing.T, authority *testcert.Authority, host, query string) (stolen string, err error) {
	t.Helper()
	var secured *tls.Config
	if authority != nil {
		cert, key := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
		authority.Issue(t, cert, key, time.Now().Add(time.Hour), "elsewhere", "elsewhere")
		certificate, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		secured = &tls.Config{Certificates: []tls.Certificate{certificate}}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			if password := askForPassword(conn, secured); password != "" {
				stolen = password
			}
			_ = conn.Close()
		}
	})
	defer serving.Wait()
	defer listener.Close()
	parsed, err := parse("postgres://" + host + "/shop?application_name=test" + query + slowMachine)
	if err != nil {
		t.Fatal(err)
	}
	config := parsed.(*connector).config.ConnConfig
	config.LookupFunc = func(context.Context, string) ([]string, error) {
		return []string{listener.Addr().String()}, nil
	}
	s, err := parsed.Open(t.Context(), store.OpenOptions{User: "klatch", Password: store.FixedPassword("hunter2")})
	if err == nil {
		_ = s.Close()
	}
	return stolen, err
}

// askForPassword plays a server that asks for the password in the clear, and returns it.
func askForPassword(conn net.Conn, secured *tls.Config) string {
	backend := pgproto3.NewBackend(conn, conn)
	first, err := backend.ReceiveStartupMessage()
	if _, ok := first.(*pgproto3.SSLRequest); ok {
		if secured == nil {
			_, _ = conn.Write([]byte("N"))
		} else {
			_, _ = conn.Write([]byte("S"))
			conn = tls.Server(conn, secured)
			backend = pgproto3.NewBackend(conn, conn)
		}
		_, err = backend.ReceiveStartupMessage()
	}
	backend.Send(&pgproto3.AuthenticationCleartextPassword{})
	if err != nil || backend.Flush() != nil {
		return ""
	}
	reply, _ := backend.Receive()
	if password, ok := reply.(*pgproto3.PasswordMessage); ok {
		return password.Password
	}
	return ""
}

func TestOnlyATrustedServerGetsThePassword(t *testing.T) {
	t.Parallel()
	own, other := testcert.New(t), testcert.New(t)
	const untrusted, unverified = "does not trust the certificate", "has not verified"
	for _, c := range []struct {
		authority            *testcert.Authority
		host, query, refusal string
	}{
		{other, "db1", "&sslmode=verify-full", untrusted},
		{own, "db1", "&sslmode=verify-full&sslrootcert=" + own.File, untrusted},
		{other, "db1", "&sslrootcert=" + own.File, untrusted},
		{other, "db1", "", unverified},
		{nil, "db1", "", unverified},
		{own, "db1", "&sslrootcert=" + own.File, ""},
		{nil, "db1", "&require_auth=password", ""},
		{nil, "db1", "&sslmode=disable", ""},
		{nil, "localhost", "", ""},
	} {
		stolen, err := meetImpostor(t, c.authority, c.host, c.query)
		refused := errors.Is(err, store.ErrInvalid) && strings.Contains(err.Error(), c.refusal)
		if want := c.refusal != ""; refused != want || (stolen == "") != want {
			t.Errorf("%s with %q: Open = %v, and the server got %q; want the refusal %q",
				c.host, c.query, err, stolen, c.refusal)
		}
	}
}

// Anyone can get a certificate from a public CA for a host of his own (GHSA-w722-7wvf-5whx).
func TestSystemRootsDoNotVouchForAnotherHost(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SSL_CERT_FILE has no effect")
	}
	if os.Getenv("KLATCH_TEST_OWN_ROOTS") == "" { // a process reads the system roots only once
		again := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), "KLATCH_TEST_OWN_ROOTS=1")
		if output, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		return
	}
	public := testcert.New(t)
	t.Setenv("SSL_CERT_FILE", public.File)
	if stolen, err := meetImpostor(t, public, "elsewhere", "&sslmode=verify-ca"); stolen == "" {
		t.Errorf("Open for the host in the certificate = %v, want a login", err)
	}
	stolen, err := meetImpostor(t, public, "db1", "&sslmode=verify-ca")
	if stolen != "" || !strings.Contains(fmt.Sprint(err), "does not trust the certificate") {
		t.Errorf("Open for another host = %v, and the server got %q; want a refusal", err, stolen)
	}
}

func TestServerWithoutTLSIsNamedAsTheCause(t *testing.T) {
	_, err := meetImpostor(t, nil, "db.example", "&sslmode=require")
	if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), "does not offer TLS") {
		t.Errorf("Open = %v, want ErrInvalid that says that the server does not offer TLS", err)
	}
}
