package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/node"
	"klatch/internal/testkit/testcert"
	"klatch/server"
)

// startNode starts a node with the given flags and returns its admin port on 127.0.0.1.
func startNode(t *testing.T, args ...string) (adminPort string) {
	t.Helper()
	cmd := newServe(server.Options{})
	args = append([]string{"--name", "n1", "--http", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--gossip", "127.0.0.1:0",
		"--store", "memory:", "--drain-grace", "0s"}, args...)
	if err := cmd.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	cfg, err := cli.ReadConfig(cmd, schema())
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Start(t.Context(), cfg, node.ServersOf(server.New(server.Options{})), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return strings.TrimPrefix(n.Address("admin"), "127.0.0.1:")
}

func TestClientExplainsTLSErrors(t *testing.T) {
	dir, end := t.TempDir(), time.Now().Add(time.Hour)
	path := func(name string) string { return filepath.Join(dir, name) }
	ours, others := testcert.New(t), testcert.New(t)
	ours.Issue(t, path("node"), path("node.key"), end, "node", "localhost")
	ours.Issue(t, path("old"), path("old.key"), time.Now().Add(-time.Hour), "node", "localhost")
	ours.Issue(t, path("ops"), path("ops.key"), end, "ops")
	ours.Issue(t, path("guest"), path("guest.key"), end, "guest")
	others.Issue(t, path("forged"), path("forged.key"), end, "ops")
	if err := os.WriteFile(path("tokens"), []byte("ops - admin\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := run(t, "token", "new", "reader", "--scope", "read", "--append-to", path("tokens")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path("wrong"), []byte("wrong"), 0o600); err != nil {
		t.Fatal(err)
	}
	port := startNode(t, "--tls.cert", path("node"), "--tls.key", path("node.key"),
		"--tls.client-ca", ours.File, "--api-tokens", path("tokens"))
	oldPort := startNode(t, "--tls.cert", path("old"), "--tls.key", path("old.key"))
	plainPort := startNode(t)

	with := func(name string) []string {
		return []string{"--cert-file", path(name), "--key-file", path(name + ".key")}
	}
	known := []string{"--ca-file", ours.File}
	for name, c := range map[string]struct {
		admin string
		args  []string
		says  string // expected in the error; empty for success
	}{
		"all is well":          {admin: "https://localhost:" + port, args: append(with("ops"), known...)},
		"TLS without the word": {admin: "http://localhost:" + port, says: "use https://"},
		"no TLS there":         {admin: "https://127.0.0.1:" + plainPort, says: "use http://"},
		"unknown authority":    {admin: "https://localhost:" + port, says: "--ca-file"},
		"another authority": {
			admin: "https://localhost:" + port, args: []string{"--ca-file", others.File}, says: "--ca-file",
		},
		"wrong name": {admin: "https://127.0.0.1:" + port, args: known, says: "other names"},
		"expired":    {admin: "https://localhost:" + oldPort, args: known, says: "expired"},
		"no token":   {admin: "https://localhost:" + port, args: known, says: "requires a token"},
		"refused token": {
			admin: "https://localhost:" + port, args: append([]string{"--token-file", path("wrong")}, known...),
			says: "rejected the token",
		},
		"name without a line": {
			admin: "https://localhost:" + port, args: append(with("guest"), known...), says: "common name",
		},
		"forged certificate": {
			admin: "https://localhost:" + port, args: append(with("forged"), known...), says: "refuses the certificate",
		},
		"certificate, no key": {
			admin: "https://localhost:" + port, args: []string{"--cert-file", path("ops")}, says: "--key-file",
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := run(t, append([]string{"status", "--admin", c.admin}, c.args...)...)
			if (err == nil) != (c.says == "") ||
				err != nil && (!strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), "\n")) {
				t.Errorf("got %v, want %q", err, c.says)
			}
		})
	}
	if _, err := run(t, append([]string{"health", "--admin", "https://localhost:" + port}, known...)...); err != nil {
		t.Errorf("health without a token = %v, want nil", err)
	}
}
