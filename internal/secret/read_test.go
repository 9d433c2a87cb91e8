package secret

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func write(t *testing.T, text string, mode os.FileMode) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	if err := errors.Join(os.WriteFile(path, []byte(text), mode), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestReadFileRejectsExposedFile(t *testing.T) {
	for mode, ok := range map[os.FileMode]bool{0o600: true, 0o400: true, 0o644: false, 0o604: false, 0o640: false,
		0o620: false} {
		path := write(t, "x", mode)
		text, err := ReadFile(path)
		if ok && (err != nil || string(text) != "x") || !ok && !errors.Is(err, ErrExposed) {
			t.Errorf("ReadFile(mode %o) = %q, %v, want success: %t", mode, text, err, ok)
		}
		if !ok && !strings.Contains(err.Error(), "chmod 600 "+path) {
			t.Errorf("ReadFile = %v, want the chmod command in the error", err)
		}
	}
}

func TestMountedMatchesContainerSecrets(t *testing.T) {
	for path, want := range map[string]bool{"/run/secrets/token": true, "/run/secrets/../token": false,
		"/run/secretsx": false, "secrets/token": false} {
		if mounted(path) != want {
			t.Errorf("mounted(%q) = %v, want %v", path, !want, want)
		}
	}
}

func TestReadLinesSkipsBlanksAndComments(t *testing.T) {
	lines, err := ReadLines(write(t, "# new\n a \n\n#b\nc", 0o600))
	if err != nil || !slices.Equal(lines, []string{"a", "c"}) {
		t.Errorf("ReadLines = %q, %v, want a and c", lines, err)
	}
	if _, err := ReadLines(write(t, "# nothing\n", 0o600)); err == nil || !strings.Contains(err.Error(), "is empty") {
		t.Errorf("ReadLines(empty file) = %v, want an error that says so", err)
	}
}
