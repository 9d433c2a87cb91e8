package embedded

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"klatch/internal/sys/secret"
	"klatch/store"
	"klatch/store/internal/remote"
)

func TestADirectoryFoundsOneCluster(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "klatch")
	for i, want := range []bool{true, false} {
		if created, err := Bootstrap(dir, ""); err != nil || created != want {
			t.Fatalf("call %d: %v, %v", i+1, created, err)
		}
	}
	if !isMarked(dir) {
		t.Error("the first node founds nothing")
	}
	if err := errors.Join(unmark(dir), unmark(dir)); err != nil || isMarked(dir) {
		t.Errorf("the mark is still there: %v", err)
	}
}

func TestACopyOfTheDirectoryFoundsNothing(t *testing.T) {
	dir, other := filepath.Join(t.TempDir(), "klatch"), filepath.Join(t.TempDir(), "klatch")
	if _, err := Bootstrap(dir, ""); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-a", dir, other).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if isMarked(other) {
		t.Error("the copy founds a second cluster")
	}
	if _, err := Bootstrap(other, ""); !errors.Is(err, store.ErrInvalid) {
		t.Errorf("%v, want a refusal, because the secret belongs to another cluster", err)
	}
	if err := os.Remove(filepath.Join(other, secret.FileName)); err != nil {
		t.Fatal(err)
	}
	if created, err := Bootstrap(other, ""); err != nil || !created || !isMarked(other) {
		t.Errorf("%v, %v", created, err)
	}
}

func TestASecretThatExistsFoundsOneClusterOnAMachine(t *testing.T) {
	root := t.TempDir()
	given := secret.File(filepath.Join(root, "given"))
	if _, err := given.Make(); err != nil {
		t.Fatal(err)
	}
	before, err := given.Load()
	if err != nil {
		t.Fatal(err)
	}
	dirs := []string{filepath.Join(root, "1"), filepath.Join(root, "2")}
	if err := os.Mkdir(dirs[1], 0o700); err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{true, false} {
		if created, err := Bootstrap(dirs[0], given, dirs[1]); err != nil || created != want || !isMarked(dirs[0]) {
			t.Fatalf("call %d: %v, %v", i+1, created, err)
		}
	}
	if after, err := given.Load(); err != nil || after[0] != before[0] {
		t.Errorf("the secret has changed: %v", err)
	}

	// The first node has lost its directory, and the second one knows the members.
	if err := errors.Join(unmark(dirs[0]), os.WriteFile(filepath.Join(dirs[1], remote.MembersFile), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if created, err := Bootstrap(dirs[0], given, dirs[1]); err != nil || created || isMarked(dirs[0]) {
		t.Errorf("founded a second cluster: %v, %v", created, err)
	}
}
