// Package disktest gives a test a disk of its own, which it can fill.
package disktest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// Run runs the calling test again in a process of its own, and calls test there with the directory of a new disk of 4 MiB. The
// process has its own namespaces. So it needs no rights of root, and the disk disappears with the process. If the test hangs,
// the process ends after three minutes and shows its goroutines.
func Run(t *testing.T, test func(t *testing.T, disk string)) {
	t.Helper()
	const inside = "KLATCH_TEST_DISK"
	if disk := os.Getenv(inside); disk != "" {
		if err := syscall.Mount("none", disk, "tmpfs", 0, "size=4m"); err != nil {
			t.Fatal(err)
		}
		test(t, disk)
		return
	}
	again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=3m")
	again.Env = append(os.Environ(), inside+"="+t.TempDir(), "TMPDIR="+t.TempDir()) // the process may end without cleaning up
	again.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	out, err := again.CombinedOutput()
	if errors.Is(err, syscall.EPERM) {
		t.Skip("NOT TESTED: this system does not allow a process to make namespaces")
	}
	if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
		t.Errorf("%v\n%s", err, out)
	}
	t.Logf("%s", out)
}

// Fill writes a file until the disk is full. Call release to delete the file.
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

// endless is a reader without an end.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

// MountRemote mounts a file system of the type that sshfs uses, without a server: each access to a file fails at once. Call it in a
// test of [Run].
func MountRemote(t *testing.T, dir string) {
	t.Helper()
	server, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", server.Fd())
	if err := syscall.Mount("host:/", dir, "fuse.sshfs", 0, options); err != nil {
		t.Fatal(err)
	}
}
