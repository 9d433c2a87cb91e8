package supervisor

import (
	"slices"
	"syscall"
)

// process is a running process. Zombies do not count.
type process struct{ pid, parent, group int }

func children(all []process, parent int) (pids []int) {
	for _, p := range all {
		if p.parent == parent {
			pids = append(pids, p.pid)
		}
	}
	return pids
}

// family returns the roots and the members of a process group, with all their descendants.
func family(all []process, roots []int, group int) (pids []int) {
	for _, p := range all {
		if p.group == group || slices.Contains(roots, p.pid) {
			pids = append(pids, p.pid)
		}
	}
	for i := 0; i < len(pids); i++ {
		for _, pid := range children(all, pids[i]) {
			if !slices.Contains(pids, pid) {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

func signalAll(pids []int, sig syscall.Signal) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, sig) // it may have just ended
	}
}

// killCommand kills a command whose supervisor is gone, with its descendants and the process group that it leads.
func killCommand(pid int) {
	signalAll(append(family(listProcesses(), []int{pid}, pid), -pid), syscall.SIGKILL)
}
