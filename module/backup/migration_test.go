package backup

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"klatch"
	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/internal/testkit/moduletest"
	"klatch/session"
	"klatch/store/embedded"
)

// TestStoreMigrationGuide follows docs/operations/backup.md#migrating-to-another-store with encrypted records, from
// SQLite to the embedded store and on to another SQLite file.
func TestStoreMigrationGuide(t *testing.T) {
	testkit.Integration(t)
	guide, err := os.ReadFile("../../docs/operations/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(guide), "\n## Migrating to another store\n")
	section, _, _ = strings.Cut(section, "\n## ")
	commands := regexp.MustCompile(`(?m)^ +klatch (.*)`).FindAllStringSubmatch(section, -1)
	if len(commands) != 2 {
		t.Fatalf("the guide has the commands %q, want a backup and a restore", commands)
	}
	backup := commands[0][1]
	restore := regexp.MustCompile(`--store \S+`).ReplaceAllString(commands[1][1], "")
	execute := func(command string, extra ...string) {
		t.Helper()
		if _, err := moduletest.Run(t, New(), append(strings.Fields(command), extra...)...); err != nil {
			t.Fatalf("klatch %s %s: %v", command, extra, err)
		}
	}
	t.Chdir(t.TempDir())
	keyFile := filepath.Join(t.TempDir(), "store.key")
	if _, err := secret.File(keyFile).Make(); err != nil {
		t.Fatal(err)
	}

	node, admin := openEncrypted(t, "sqlite:first/klatch.db", keyFile)
	cookies := visit(node, nil, func(s *session.Current) {
		if err := s.Login(t.Context(), "ada"); err != nil {
			t.Fatal(err)
		}
	})
	for _, target := range []string{"cluster:second", "sqlite:third/klatch.db"} {
		execute(backup, "--admin", admin)
		if err := node.Close(); err != nil {
			t.Fatal(err)
		}
		dir, isEmbedded := strings.CutPrefix(target, "cluster:")
		if isEmbedded {
			_, err := embedded.Bootstrap(dir, "")
			noError(t, err)
			node, admin = openEncrypted(t, target, keyFile)
		}
		execute(restore, "--store", target, "--store.key-file", keyFile)
		if !isEmbedded {
			node, admin = openEncrypted(t, target, keyFile)
		}
		testkit.WaitFor(t, 30*time.Second, "the user is logged in on "+target, func() bool {
			var user string
			visit(node, cookies, func(s *session.Current) { user = s.User() })
			return user == "ada"
		})
	}
}

// openEncrypted opens a node on an encrypted store, and returns it with the address of its admin listener.
func openEncrypted(t *testing.T, store, keyFile string) (*klatch.Node, string) {
	t.Helper()
	n := moduletest.Start(t, New(), klatch.Config{
		Name: "n1", Store: store, Gossip: "127.0.0.1:0",
		Settings: map[string]string{"store.key-file": keyFile, "store.voters": "1"},
	})
	return n.Node, n.Address("admin")
}

// visit passes a request through the node's middleware, and returns the cookies of the response.
func visit(node *klatch.Node, cookies []*http.Cookie, handle func(*session.Current)) []*http.Cookie {
	request := httptest.NewRequest(http.MethodGet, "/", nil)
	for _, cookie := range cookies {
		request.AddCookie(cookie)
	}
	response := httptest.NewRecorder()
	handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { handle(session.From(r)) })
	node.Middleware(handler).ServeHTTP(response, request)
	return response.Result().Cookies()
}
