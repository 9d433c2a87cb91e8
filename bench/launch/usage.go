package launch

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/prometheus/procfs"
)

// Usage is the resource usage of a group.
type Usage struct {
	CPU    float64 `json:"cpuSeconds"`  // user and system time
	Memory int64   `json:"memoryBytes"` // proportional set size, which excludes the page cache
	Disk   int64   `json:"diskBytes"`
}

// Usage returns the usage of the nodes' process groups. It requires /proc. A nil group uses nothing.
func (g *Group) Usage() (u Usage) {
	if g == nil {
		return u
	}
	all, err := procfs.AllProcs()
	g.runner.Check(err)
	for _, p := range all {
		stat, _ := p.Stat() // zero if the process has just exited
		if slices.ContainsFunc(g.processes, func(node process) bool { return node.pid == stat.PGRP }) {
			memory, _ := p.ProcSMapsRollup() // likewise
			u.Memory += int64(memory.Pss)
			u.CPU += stat.CPUTime()
		}
	}
	u.Disk, err = diskUsage(g.dir)
	g.runner.Check(err)
	return u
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
