package testcluster

import (
	"os"
	"path/filepath"
	"testing"
)

// Root returns the root of the repository, which must contain the working directory.
func Root(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "klatch")); err == nil {
			return dir
		}
	}
	t.Fatal("the working directory is outside the repository")
	return ""
}

// Binary returns the absolute path of a file that make has put in bin, such as "klatch".
func Binary(t testing.TB, name string) string {
	t.Helper()
	path := filepath.Join(Root(t), "bin", name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v; run this test through make, which builds what it needs", err)
	}
	return path
}

// SQLite returns the URL of an empty store that nodes can share.
func SQLite(t testing.TB) string {
	return "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
}
