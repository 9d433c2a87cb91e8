//go:build !linux && !darwin

package supervisor

import "syscall"

// On other systems, the supervisor knows only its own children.

func adoptOrphans() {}

func commandAttributes(ownGroup bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: ownGroup}
}

func listProcesses() []process { return nil }
