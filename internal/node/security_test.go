package node

import (
	"os"
	"path/filepath"
	"testing"
)

// The tests in this file verify claims made in SECURITY.md.

func privateFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "private")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
