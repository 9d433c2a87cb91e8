package testcluster

import (
	"syscall"

	"klatch/internal/testkit/netns"
)

// Dial connects to an address, which may be in one of the test's network namespaces.
var Dial = netns.Dial

// confine puts a process in a group of its own, and stops it even if the test binary crashes. The signal is SIGTERM so
// that a server such as nginx can stop its workers.
func confine(attr *syscall.SysProcAttr) {
	attr.Setpgid = !attr.Setsid // a new session is also a new group
	attr.Pdeathsig = syscall.SIGTERM
}

// killGroup kills a confined process and its descendants.
func killGroup(pid int) error { return syscall.Kill(-pid, syscall.SIGKILL) }
