package server

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/testkit/testcert"
)

// certificates returns a configuration with one certificate for each host.
func certificates(t *testing.T, authority *testcert.Authority, hosts ...string) *config.Config {
	dir, cfg := t.TempDir(), &config.Config{}
	for _, host := range hosts {
		cert, key := filepath.Join(dir, host+".pem"), filepath.Join(dir, host+".key")
		authority.Issue(t, cert, key, time.Now().Add(time.Hour), host, strings.Split(host, ",")...)
		cfg.TLSCert, cfg.TLSKey = append(cfg.TLSCert, cert), append(cfg.TLSKey, key)
	}
	return cfg
}

func TestTLSSelectsCertificateByNameAndReloadsIt(t *testing.T) {
	authority := testcert.New(t)
	cfg := certificates(t, authority, "a.example", "b.example")
	var files node.Reloader
	var secure transport
	if err := secure.watch(cfg, &files, nil); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = secure.config("http")
	server.StartTLS()
	defer server.Close()
	shown := func(host string) string {
		t.Helper()
		connection, err := tls.Dial("tcp", server.Listener.Addr().String(),
			&tls.Config{ServerName: host, InsecureSkipVerify: true, NextProtos: []string{"h2"}})
		if err != nil {
			t.Fatal(err)
		}
		defer connection.Close()
		if got := connection.ConnectionState().NegotiatedProtocol; got != "h2" {
			t.Errorf("negotiated protocol = %q, want h2", got)
		}
		return connection.ConnectionState().PeerCertificates[0].Subject.CommonName
	}
	look := func() {
		files.Check(zap.NewNop())
		files.Check(zap.NewNop())
	}
	for host, want := range map[string]string{"a.example": "a.example", "b.example": "b.example",
		"other.example": "a.example"} {
		if got := shown(host); got != want {
			t.Errorf("certificate for %s = %s, want %s", host, got, want)
		}
	}

	end := time.Now().Add(2 * time.Hour).Truncate(time.Second)
	authority.Issue(t, cfg.TLSCert[1], cfg.TLSKey[1], end, "b, renewed", "b.example")
	look()
	if got := shown("b.example"); got != "b, renewed" || !secure.expiry()[cfg.TLSCert[1]].Equal(end) {
		t.Errorf("the certificate is %s, until %v; want the renewed one, until %v", got, secure.expiry(), end)
	}

	if err := os.WriteFile(cfg.TLSCert[1], []byte("half a"), 0o600); err != nil {
		t.Fatal(err)
	}
	look()
	if got := shown("b.example"); got != "b, renewed" || !files.Refused()["tls.cert"] {
		t.Errorf("after an invalid file: certificate %s, refused %v; want the previous one", got, files.Refused())
	}
}

// A busy node cannot afford a full handshake for each client, as after a renewal of its certificate.
func TestTLSResumesSessionsAcrossReloads(t *testing.T) {
	authority := testcert.New(t)
	cfg := certificates(t, authority, "a.example")
	var files node.Reloader
	var secure transport
	if err := secure.watch(cfg, &files, nil); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = secure.config("http")
	server.StartTLS()
	defer server.Close()
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
			InsecureSkipVerify: true, MaxVersion: version, ClientSessionCache: tls.NewLRUClientSessionCache(1),
		}}}
		connect := func(when string, wantResumed bool) {
			t.Helper()
			response, err := client.Get(server.URL)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if got := response.TLS.DidResume; got != wantResumed {
				t.Errorf("%s, %s: DidResume = %t, want %t", tls.VersionName(version), when, got, wantResumed)
			}
		}
		connect("first connection", false)
		connect("second connection", true)

		before := secure.current.Load()
		authority.Issue(t, cfg.TLSCert[0], cfg.TLSKey[0], time.Now().Add(time.Hour), "renewed", "a.example")
		files.Check(zap.NewNop())
		files.Check(zap.NewNop())
		if secure.current.Load() == before {
			t.Fatal("the certificate was not reloaded")
		}
		connect("after a reload", true)
	}
}

func TestStartFailsOnInvalidTLSFiles(t *testing.T) {
	authority := testcert.New(t)
	for want, spoil := range map[string]func(*config.Config){
		"does not match": func(c *config.Config) { c.TLSKey[0], c.TLSKey[1] = c.TLSKey[1], c.TLSKey[0] },
		"no such file":   func(c *config.Config) { c.TLSCert[1] += "x" },
		"in PEM form":    func(c *config.Config) { c.TLSClientCA = c.TLSKey[0] },
		"chmod 600":      func(c *config.Config) { _ = os.Chmod(c.TLSKey[1], 0o644) },
	} {
		cfg := certificates(t, authority, "a.example", "b.example")
		spoil(cfg)
		err := new(transport).watch(cfg, &node.Reloader{}, nil)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("watch = %v, want an error with %q", err, want)
		}
	}
}

// Requesting client certificates on the other listeners would make browsers prompt their users for one.
func TestTLSRequestsClientCertificatesOnlyOnAPI(t *testing.T) {
	authority := testcert.New(t)
	cfg := certificates(t, authority, "a.example")
	cfg.TLSClientCA = authority.File
	var secure transport
	if err := secure.watch(cfg, &node.Reloader{}, access.NewGuard(zap.NewNop())); err != nil {
		t.Fatal(err)
	}
	for key, requested := range map[string]bool{"http": true, "admin": true, "app": false} {
		used, err := secure.config(key).GetConfigForClient(nil)
		if err != nil || (used.ClientAuth == tls.VerifyClientCertIfGiven) != requested ||
			!requested && used.ClientAuth != tls.NoClientCert {
			t.Errorf("%s: ClientAuth = %v, %v; want certificate requested = %t", key, used.ClientAuth, err, requested)
		}
	}
}
