package embedded

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"klatch/internal/secret"
	"klatch/store"
	"klatch/store/internal/remote"
)

func TestBootstrapIsIdempotent(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "klatch")
	for i, want := range []bool{true, false} {
		if created, err := Bootstrap(dir, ""); err != nil || created != want {
			t.Fatalf("Bootstrap call %d = %v, %v, want %v", i+1, created, err, want)
		}
	}
	if !isMarked(dir) {
		t.Error("isMarked after Bootstrap = false, want true")
	}
	if err := errors.Join(unmark(dir), unmark(dir)); err != nil || isMarked(dir) {
		t.Errorf("unmark = %v, want nil and no marker", err)
	}
}

func TestBootstrapMarkerIgnoredInCopy(t *testing.T) {
	dir, other := filepath.Join(t.TempDir(), "klatch"), filepath.Join(t.TempDir(), "klatch")
	if _, err := Bootstrap(dir, ""); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-a", dir, other).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
	if isMarked(other) {
		t.Error("isMarked(copy) = true, want false")
	}
	if _, err := Bootstrap(other, ""); !errors.Is(err, store.ErrInvalid) {
		t.Errorf("Bootstrap with another cluster's secret = %v, want ErrInvalid", err)
	}
	if err := os.Remove(filepath.Join(other, secret.FileName)); err != nil {
		t.Fatal(err)
	}
	if created, err := Bootstrap(other, ""); err != nil || !created || !isMarked(other) {
		t.Errorf("Bootstrap without a secret = %v, %v, want true and a marker", created, err)
	}
}

func TestBootstrapWithExistingSecret(t *testing.T) {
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
		created, err := Bootstrap(dirs[0], string(given), dirs[1])
		if err != nil || created != want || !isMarked(dirs[0]) {
			t.Fatalf("Bootstrap call %d = %v, %v, want %v and a marker", i+1, created, err, want)
		}
	}
	if after, err := given.Load(); err != nil || after[0] != before[0] {
		t.Errorf("Load after Bootstrap: error %v, want the original secret", err)
	}

	// The first node has lost its directory, but the second still lists the members.
	members := filepath.Join(dirs[1], remote.MembersFile)
	if err := errors.Join(unmark(dirs[0]), os.WriteFile(members, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if created, err := Bootstrap(dirs[0], string(given), dirs[1]); err != nil || created || isMarked(dirs[0]) {
		t.Errorf("Bootstrap = %v, %v, want false and no marker", created, err)
	}
}
