//go:build !linux

package pgtest

import (
	"os/exec"
	"strconv"
	"syscall"
)

// quitWithParent does nothing: only Linux has a parent-death signal. Elsewhere, servers outlive a crashed test.
func quitWithParent(*syscall.SysProcAttr) {}

// childrenOf returns the IDs of a process's children, separated by white space.
func childrenOf(pid int) []byte {
	children, _ := exec.Command("pgrep", "-P", strconv.Itoa(pid)).Output() // fails if there are none
	return children
}
