package platform

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"klatch/internal/testkit"
)

func create(t *testing.T, path string) *os.File {
	t.Helper()
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file
}

func TestTryLockExcludesUntilClose(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	first, second := create(t, path), create(t, path)
	if err := TryLock(first); err != nil {
		t.Fatalf("TryLock(unlocked file) = %v, want nil", err)
	}
	if err := TryLock(second); !errors.Is(err, ErrLocked) {
		t.Errorf("TryLock(locked file) = %v, want ErrLocked", err)
	}
	first.Close()
	if err := TryLock(second); err != nil {
		t.Errorf("TryLock after Close = %v, want nil", err)
	}
}

func TestTryLockDirHoldsTheLock(t *testing.T) {
	lock, err := TryLockDir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	other, err := os.Open(lock.Name())
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := TryLock(other); !errors.Is(err, ErrLocked) {
		t.Errorf("TryLock after TryLockDir = %v, want ErrLocked", err)
	}
}

func TestFileIDFollowsTheFileNotThePath(t *testing.T) {
	id := func(path string) string {
		t.Helper()
		id, err := FileID(path)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	path := filepath.Join(t.TempDir(), "file")
	create(t, path).Close()
	original := id(path)
	if err := os.Rename(path, path+".moved"); err != nil {
		t.Fatal(err)
	}
	create(t, path).Close()
	if got := id(path + ".moved"); got != original {
		t.Errorf("FileID(renamed file) = %s, want %s", got, original)
	}
	if got := id(path); got == original {
		t.Errorf("FileID(new file at the same path) = %s, want a different ID", got)
	}
}

func TestErrorNumbersMatchPackageNet(t *testing.T) {
	address := testkit.ReserveAddress(t)
	if _, err := net.Dial("tcp", address); !errors.Is(err, ErrConnRefused) {
		t.Errorf("Dial(unused port) = %v, want ErrConnRefused", err)
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if _, err := net.Listen("tcp", address); !errors.Is(err, ErrAddrInUse) {
		t.Errorf("Listen(used port) = %v, want ErrAddrInUse", err)
	}
}
