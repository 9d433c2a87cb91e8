package supervisor

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// zombie is SZOMB of <sys/proc.h>.
const zombie = 5

// adoptOrphans does nothing, because macOS gives all orphans to launchd.
func adoptOrphans() {}

func commandAttributes(ownGroup bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: ownGroup}
}

// listProcesses returns the running processes, or none if the system does not tell.
func listProcesses() (all []process) {
	listed, _ := unix.SysctlKinfoProcSlice("kern.proc.all")
	for _, p := range listed {
		if p.Proc.P_stat != zombie {
			all = append(all, process{pid: int(p.Proc.P_pid), parent: int(p.Eproc.Ppid), group: int(p.Eproc.Pgid)})
		}
	}
	return all
}
