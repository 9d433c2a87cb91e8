package launch

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/prometheus/procfs"
)

// Usage is the resource usage of a group.
type Usage struct {
	CPU    float64 `json:"cpuSeconds"`  // user and system time
	Memory int64   `json:"memoryBytes"` // proportional set size, which excludes the page cache
	Disk   int64   `json:"diskBytes"`
}

// Usage returns the usage of the nodes and their descendants. It requires /proc.
func (g *Group) Usage() (u Usage, err error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return u, err
	}
	stats, nodes := map[int]procfs.ProcStat{}, map[int]bool{}
	for _, p := range all {
		stats[p.PID], _ = p.Stat() // zero if the process has just exited
	}
	for _, p := range g.processes {
		nodes[p.Pid] = true
	}
	for _, p := range all {
		ancestor := p.PID
		for ancestor > 1 && !nodes[ancestor] {
			ancestor = stats[ancestor].PPID
		}
		if nodes[ancestor] {
			memory, _ := p.ProcSMapsRollup() // zero if the process has just exited
			u.Memory += int64(memory.Pss)
			u.CPU += stats[p.PID].CPUTime()
		}
	}
	u.Disk, err = diskUsage(g.dir)
	return u, err
}

// diskUsage counts blocks instead of file sizes, because some caches create large sparse files.
func diskUsage(dir string) (bytes int64, err error) {
	err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // just evicted
		}
		if err == nil {
			bytes += info.Sys().(*syscall.Stat_t).Blocks * 512 // see stat(2)
		}
		return err
	})
	return bytes, err
}
