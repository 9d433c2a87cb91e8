package platform

import (
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// Memory returns the machine's physical memory and the limit of this process's cgroup, in bytes. root is the root of
// the file system. machine is zero on systems other than Linux, and limit is zero if there is none below machine.
func Memory(root fs.FS) (machine, limit uint64) {
	info, _ := fs.ReadFile(root, "proc/meminfo") // a missing file fails to parse
	if _, err := fmt.Sscanf(string(info), "MemTotal: %d kB", &machine); err != nil {
		return 0, 0
	}
	machine <<= 10
	limit = machine
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without the file, there is no limit
	for line := range strings.Lines(string(groups)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		switch controllers, group, _ := strings.Cut(line, ":"); controllers {
		case "": // cgroup v2
			limit = min(limit, cgroupLimit(root, "sys/fs/cgroup", group, "memory.max"))
		case "memory":
			limit = min(limit, cgroupLimit(root, "sys/fs/cgroup/memory", group, "memory.limit_in_bytes"))
		}
	}
	if limit == machine {
		return machine, 0
	}
	return machine, limit
}

// cgroupLimit returns the lowest limit of a cgroup and its ancestors. Some may be missing: a container can have its own
// cgroup mounted as the root.
func cgroupLimit(root fs.FS, mount, group, file string) uint64 {
	limit := ^uint64(0)
	for group = path.Clean("/" + group); ; group = path.Dir(group) {
		text, _ := fs.ReadFile(root, path.Join(mount, group, file)) // like "max", a missing file fails to parse
		if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
			limit = min(limit, n)
		}
		if group == "/" {
			return limit
		}
	}
}
