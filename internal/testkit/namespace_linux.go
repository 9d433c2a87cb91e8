package testkit

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"testing"
)

// InNamespaces runs the calling top-level test again in a child process, as root of a new user namespace and in the
// other new namespaces that flags names, such as syscall.CLONE_NEWNS. That needs no privileges. env adds to the
// child's environment.
//
// In the child, InNamespaces returns true. In the parent, it reports the child's result and returns false; the test
// must then return. If the system forbids user namespaces, it ends the test with [Unavailable]. A child that hangs
// prints its goroutines and exits after three minutes.
func InNamespaces(t *testing.T, flags uintptr, env ...string) bool {
	t.Helper()
	const (
		inside    = "KLATCH_TEST_IN_NAMESPACES"
		forbidden = "this system forbids unprivileged user namespaces; allow them, or run the tests as root"
	)
	if os.Getenv(inside) != "" {
		// AppArmor may allow the namespace, but deny all capabilities in it. The host name is the child's own.
		if syscall.Sethostname([]byte("localhost")) != nil {
			Unavailable(t, forbidden)
		}
		return true
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=3m")
	child.Env = append(os.Environ(), inside+"=1", "TMPDIR="+t.TempDir()) // the child may exit without cleaning up
	child.Env = append(child.Env, env...)
	child.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWUTS | flags,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	out, err := child.CombinedOutput()
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOSPC) { // ENOSPC: user.max_user_namespaces is 0
		Unavailable(t, forbidden)
	}
	if reason := regexp.MustCompile(`NOT TESTED: (.*)`).FindSubmatch(out); err == nil && reason != nil {
		Unavailable(t, string(reason[1]))
	}
	if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
		t.Errorf("the test did not pass in the child process: %v", err)
	}
	t.Logf("%s", out)
	return false
}
