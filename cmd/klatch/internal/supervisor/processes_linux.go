package supervisor

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// adoptOrphans makes this process the parent of each descendant whose own parent exits, so that it can find them all.
func adoptOrphans() {
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // in a sandbox without it, the process group must do
}

// commandAttributes lets a command with its own process group die with the supervisor, even if the node is killed too.
// The kernel watches the thread that has started the command, so that thread must be locked. A command without its own
// group is left to the node, which can find its descendants only while it lives.
func commandAttributes(ownGroup bool) *syscall.SysProcAttr {
	if !ownGroup {
		return nil
	}
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// listProcesses returns the running processes, or none if /proc is missing or belongs to another PID namespace.
func listProcesses() (all []process) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil
	}
	entries, _ := os.ReadDir("/proc") // on error, use what was read
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		// The line is "PID (NAME) STATE PARENT GROUP …", where NAME may contain anything. See proc_pid_stat(5).
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat") // the process may have ended
		p, state := process{pid: pid}, ""
		_, err = fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &p.parent, &p.group)
		if err == nil && state != "Z" {
			all = append(all, p)
		}
	}
	return all
}
