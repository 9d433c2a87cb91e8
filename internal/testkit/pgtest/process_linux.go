package pgtest

import (
	"fmt"
	"os"
	"syscall"
)

// quitWithParent makes a process exit when its parent does, even if the parent crashes.
func quitWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGQUIT }

// childrenOf returns the IDs of a process's children, separated by white space.
func childrenOf(pid int) []byte {
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid)) // fails if the process has exited
	return children
}
