package pgtest

import (
	"fmt"
	"path/filepath"
	"testing"

	"klatch/internal/testkit"
)

// installDirs are where packages put PostgreSQL's server programs without adding them to PATH.
var installDirs = []string{
	"/usr/lib/postgresql/*/bin",                          // Debian, Ubuntu
	"/usr/pgsql-*/bin",                                   // Red Hat, Fedora
	"/usr/libexec/postgresql*",                           // Alpine
	"/usr/local/pgsql/bin",                               // built from source
	"/opt/homebrew/opt/postgresql*/bin",                  // Homebrew
	"/usr/local/opt/postgresql*/bin",                     // Homebrew on Intel
	"/Applications/Postgres.app/Contents/Versions/*/bin", // Postgres.app
}

// Require ends the test with [testkit.Unavailable] unless PostgreSQL is installed.
func Require(t testing.TB) {
	t.Helper()
	if _, err := find("postgres"); err != nil {
		testkit.Unavailable(t, err.Error())
	}
}

// find returns the path of one of PostgreSQL's programs. All come from the installation that has initdb, so that their
// versions match.
func find(program string) (string, error) {
	initdb, err := testkit.LookPath("initdb", installDirs...)
	if err == nil {
		initdb, err = filepath.EvalSymlinks(initdb)
	}
	if err != nil {
		return "", fmt.Errorf("PostgreSQL: %w", err)
	}
	return testkit.LookPath(filepath.Join(filepath.Dir(initdb), program)) // client packages may have only initdb
}
