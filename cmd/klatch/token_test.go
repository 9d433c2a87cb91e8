package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/cli"
)

// run executes a command and returns its output.
func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	root := newRoot()
	root.SetOut(&out)
	root.SetArgs(idsLast(args))
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func TestTokenNewAppendsOnlyTheHash(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens")
	for _, name := range []string{"shop", "ops"} {
		printed, err := run(t, "token", "new", name, "--scope", "read:shop", "--scope", "metrics", "--append-to", path,
			"-o", "json")
		if err != nil {
			t.Fatal(err)
		}
		var token struct{ Secret, Line string }
		if err := json.Unmarshal([]byte(printed), &token); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(path)
		if err != nil || !strings.Contains(string(text), token.Line+"\n") ||
			strings.Contains(string(text), token.Secret) {
			t.Errorf("the file has %q, %v; want the line %q and no secret", text, err, token.Line)
		}
		known, err := access.ParseTokens(text)
		if err != nil {
			t.Fatal(err)
		}
		guard := access.NewGuard(zap.NewNop())
		if err := guard.SetTokens(known); err != nil {
			t.Fatal(err)
		}
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		request.Header.Set("Authorization", "Bearer "+token.Secret)
		if caller, reason := guard.Identify(request); reason != "" || caller.Name != name {
			t.Errorf("the token is refused: %s", reason)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("file mode = %v, %v, want 0600", info.Mode(), err)
	}
	before, _ := os.ReadFile(path)
	if _, err := run(t, "token", "new", "shop", "--scope", "read", "--append-to", path); err == nil ||
		!strings.Contains(err.Error(), "another shop") {
		t.Errorf("token new with a duplicate name = %v, want an error", err)
	}
	if after, _ := os.ReadFile(path); !bytes.Equal(before, after) {
		t.Error("the rejected token changed the file")
	}
}

func TestTokenNewPrintsTokenFile(t *testing.T) {
	dir := t.TempDir()
	printed, err := run(t, "token", "new", "ops", "--scope", "admin", "--append-to", filepath.Join(dir, "tokens"))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "ops.token")
	if err := os.WriteFile(path, []byte(printed), 0o600); err != nil {
		t.Fatal(err)
	}
	if token, err := cli.ReadToken(path); err != nil || token != strings.TrimSpace(printed) {
		t.Errorf("cli.ReadToken() = %q, %v, want the printed token", token, err)
	}
}

func TestTokenNewRejectsInvalidArguments(t *testing.T) {
	for want, args := range map[string][]string{
		"--scope is missing":          {"shop"},
		"metrics, read, write or adm": {"shop", "--scope", "root"},
		"the name of a token":         {"a b", "--scope", "read"},
		"usage:":                      {"--scope", "read"},
	} {
		if _, err := run(t, append([]string{"token", "new"}, args...)...); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("token new %q = %v, want an error with %q", args, err, want)
		}
	}
}

func TestClientSendsTokenFromFile(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer good" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		_, _ = w.Write([]byte(`{"node":"n1","state":"ready"}`))
	}))
	defer server.Close()
	dir := t.TempDir()
	for name, text := range map[string]string{"good": " good\n", "bad": "bad", "two": "good\ngood", "empty": "\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct{ flag, env, fails string }{
		"none":                {fails: "requires a token"},
		"flag":                {flag: "good"},
		"environment":         {env: "good"},
		"the flag goes first": {flag: "good", env: "bad"},
		"unknown":             {flag: "bad", fails: "rejected the token"},
		"two in a file":       {flag: "two", fails: "one token and nothing else"},
		"empty file":          {flag: "empty", fails: "one token and nothing else"},
		"no such file":        {env: "missing", fails: "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			args := []string{"status", "--admin", server.URL}
			if c.flag != "" {
				args = append(args, "--token-file", filepath.Join(dir, c.flag))
			}
			if c.env != "" {
				t.Setenv(cli.TokenFileEnv, filepath.Join(dir, c.env))
			}
			_, err := run(t, args...)
			if (err == nil) != (c.fails == "") || err != nil && !strings.Contains(err.Error(), c.fails) {
				t.Errorf("got %v, want %q", err, c.fails)
			}
		})
	}
}
