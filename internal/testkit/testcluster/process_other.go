//go:build !linux

package testcluster

import (
	"net"
	"syscall"
)

// Dial connects to an address.
var Dial = new(net.Dialer).DialContext

// confine does nothing. Only Linux has a parent-death signal, so the process stays in the group that Ctrl-C reaches.
func confine(*syscall.SysProcAttr) {}

// killGroup kills only the process, which has no group of its own.
func killGroup(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) }
