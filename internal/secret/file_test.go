package secret

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestFileMakeConcurrent(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "folder")
	file := File(filepath.Join(dir, FileName))
	const starters = 16
	found := make([]Secret, starters)
	var made, ready sync.WaitGroup
	begin := make(chan struct{})
	makers := make(chan int, starters)
	for i := range starters {
		ready.Add(1)
		made.Go(func() {
			ready.Done()
			<-begin
			first, err := file.Make()
			if err != nil {
				t.Error(err)
			}
			if first {
				makers <- i
			}
			secrets, err := file.Load() // load immediately: the file must never be half-written
			if err != nil || len(secrets) != 1 {
				t.Errorf("Load = %d secrets, %v, want 1", len(secrets), err)
				return
			}
			found[i] = secrets[0]
		})
	}
	ready.Wait()
	close(begin)
	made.Wait()
	if len(makers) != 1 || len(slices.Compact(found)) != 1 {
		t.Errorf("%d callers created the file and loaded %v, want 1 and a single secret", len(makers), found)
	}
	names, err := filepath.Glob(filepath.Join(dir, ".*"))
	if err != nil || len(names) != 1 || filepath.Base(names[0]) != ".gitignore" {
		t.Errorf("hidden files = %v, %v, want only .gitignore", names, err)
	}
	info, err := os.Stat(string(file))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode = %v, %v, want 0600", info.Mode(), err)
	}
}

func TestFileMakeUpdatesGitignore(t *testing.T) {
	for before, want := range map[string]string{
		"": "/secret\n", "*.log": "*.log\n/secret\n", "/secret\n*.log\n": "/secret\n*.log\n",
	} {
		dir := t.TempDir()
		ignore := filepath.Join(dir, ".gitignore")
		if before != "" {
			if err := os.WriteFile(ignore, []byte(before), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := File(filepath.Join(dir, FileName)).Make(); err != nil {
			t.Fatal(err)
		}
		if text, err := os.ReadFile(ignore); err != nil || string(text) != want {
			t.Errorf(".gitignore %q became %q, %v, want %q", before, text, err, want)
		}
	}
}

func TestFileSaveKeepsOrderAndFollowsSymlink(t *testing.T) {
	a, b := New(), New()
	path := write(t, "", 0o600)
	link := File(filepath.Join(t.TempDir(), "link"))
	if err := os.Symlink(path, string(link)); err != nil {
		t.Fatal(err)
	}
	if err := link.Save([]Secret{b, a}); err != nil {
		t.Fatal(err)
	}
	if got, err := File(path).Load(); err != nil || !slices.Equal(got, []Secret{b, a}) {
		t.Errorf("Load = %v, %v, want the saved secrets in order", got, err)
	}
	if _, err := os.Readlink(string(link)); err != nil {
		t.Error(err)
	}
	if err := File(filepath.Join(t.TempDir(), "none")).Save([]Secret{a}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Save to a missing file = %v, want ErrNotExist", err)
	}
}

func TestFileLoadErrorOmitsContent(t *testing.T) {
	for name, text := range map[string]string{"short": "c2hvcnQ=", "no base64": "password!",
		"second line": New().Encode() + "\npassword!"} {
		_, err := File(write(t, text, 0o600)).Load()
		if !errors.Is(err, ErrInvalid) || strings.Contains(err.Error(), "password") ||
			!strings.Contains(err.Error(), "/dev/urandom") {
			t.Errorf("%s: Load = %v, want ErrInvalid with advice and without the input", name, err)
		}
	}
}

func TestSecretFormatRedacts(t *testing.T) {
	s := New()
	shown := fmt.Sprintf("%v %+v %#v %s %q %x %d", s, s, s, s, s, s, []Secret{s})
	for _, form := range []string{s.Encode(), fmt.Sprintf("%x", s.bytes), fmt.Sprint(s.bytes[0], s.bytes[1])} {
		if strings.Contains(shown, form) {
			t.Errorf("formatted secret = %s, want it redacted", shown)
		}
	}
	if again, err := Parse(s.Encode()); err != nil || again != s || again.Fingerprint() != s.Fingerprint() {
		t.Errorf("Parse(Encode()) = %v, %v, want the original secret", again, err)
	}
	if slices.Equal(s.GossipKey(), New().GossipKey()) || strings.Contains(s.Encode(), s.Fingerprint()) {
		t.Error("two secrets share a gossip key, or the fingerprint reveals the secret")
	}
}
