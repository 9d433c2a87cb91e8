// Package disktest provides small private file systems for testing disk-full conditions.
package disktest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"klatch/internal/testkit"
)

// Run calls test with the directory of a new disk of 4 MiB. It uses [testkit.InNamespaces], so it needs no privileges,
// and the disk disappears with the child process.
func Run(t *testing.T, test func(t *testing.T, disk string)) {
	t.Helper()
	const variable = "KLATCH_TEST_DISK"
	if !testkit.InNamespaces(t, syscall.CLONE_NEWNS, variable+"="+t.TempDir()) {
		return
	}
	disk := os.Getenv(variable)
	if err := syscall.Mount("none", disk, "tmpfs", 0, "size=4m"); err != nil {
		t.Fatal(err)
	}
	test(t, disk)
}

// Fill writes a file until the disk is full. release deletes the file.
func Fill(t *testing.T, disk string) (release func()) {
	t.Helper()
	ballast, err := os.Create(filepath.Join(disk, "ballast"))
	if err != nil {
		t.Fatal(err)
	}
	defer ballast.Close()
	if _, err := io.Copy(ballast, endless{}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(ballast.Name()); err != nil {
			t.Fatal(err)
		}
	}
}

// endless is a reader that never returns EOF.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

// MountRemote mounts an sshfs-type file system with no server behind it, so every file access fails immediately. It
// must be called within [Run].
func MountRemote(t *testing.T, dir string) {
	t.Helper()
	server, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		testkit.Unavailable(t, fmt.Sprintf("FUSE is unavailable (%v); load the fuse module and allow access", err))
	}
	defer server.Close()
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", server.Fd())
	if err := syscall.Mount("host:/", dir, "fuse.sshfs", 0, options); err != nil {
		t.Fatal(err)
	}
}
