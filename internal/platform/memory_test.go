package platform

import (
	"testing"
	"testing/fstest"
)

func TestMemoryFindsTheLowestCgroupLimit(t *testing.T) {
	const cgroup = "sys/fs/cgroup/"
	for name, c := range map[string]struct {
		groups string
		files  map[string]string
		want   uint64
	}{
		"no cgroup":    {},
		"v2 unlimited": {"0::/a\n", map[string]string{"a/memory.max": "max\n"}, 0},
		"v2 container": {"0::/\n", map[string]string{"memory.max": "4096\n"}, 4096},
		"v2 ancestor":  {"0::/a/b\n", map[string]string{"a/memory.max": "4096\n", "a/b/memory.max": "8192\n"}, 4096},
		"v1 unlimited": {"4:memory:/\n", map[string]string{"memory/memory.limit_in_bytes": "9223372036854771712"}, 0},
		"v1 container": {"4:memory:/docker/1\n0::/\n", map[string]string{"memory/memory.limit_in_bytes": "4096"}, 4096},
	} {
		root := fstest.MapFS{
			"proc/meminfo":     {Data: []byte("MemTotal:        1024 kB\nMemFree: 1 kB\n")},
			"proc/self/cgroup": {Data: []byte(c.groups)},
		}
		for file, text := range c.files {
			root[cgroup+file] = &fstest.MapFile{Data: []byte(text)}
		}
		if machine, limit := Memory(root); machine != 1<<20 || limit != c.want {
			t.Errorf("%s: Memory() = %d, %d, want %d, %d", name, machine, limit, 1<<20, c.want)
		}
	}
	if machine, limit := Memory(fstest.MapFS{}); machine != 0 || limit != 0 {
		t.Errorf("without /proc: Memory() = %d, %d, want 0, 0", machine, limit)
	}
}
