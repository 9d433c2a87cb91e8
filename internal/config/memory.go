package config

import (
	"cmp"
	"os"

	"klatch/internal/platform"
	"klatch/internal/setting"
)

// minMemory is the lowest value of the memory setting.
const minMemory = 64 << 20

// The parts of the memory setting, as divisors. The rest is for connections, the store's client, the copies that
// requests make of their data, and garbage. docs/operations/capacity.md lists the main parts.
const (
	sharedPart  = 2 // the near cache, and the modules that are turned on
	minNearPart = 4
	bufferPart  = 8
	inUsePart   = 8
	timerPart   = 16
)

// minUnshared is what the shared part leaves of a small node's memory, much of which goes to fixed costs.
const minUnshared = 128 << 20

// minEmbeddedMemory is what a busy node with the embedded store needs, however low its memory setting is. With less,
// live data reaches the soft limit, and the collector runs without a pause (see "thrashing" in
// https://go.dev/doc/gc-guide). A compaction then blocks writes for seconds.
const minEmbeddedMemory = 256 << 20

// timerBytes is the approximate size of one expiry timer, with its key.
const timerBytes = 200

// memory accepts a size, or an empty value for [defaultMemory].
func memory(field *uint64) setting.Value {
	v := setting.Size(field, minMemory, setting.Unbounded)
	set := v.Set
	v.Set = func(text string) error {
		if text != "" {
			return set(text)
		}
		*field = defaultMemory(platform.Memory(os.DirFS("/")))
		return nil
	}
	return v
}

// defaultMemory returns the memory setting for a machine and a cgroup limit, each of which is zero if unknown. A cgroup
// is also charged for socket buffers and the page cache, and a machine runs other programs.
func defaultMemory(machine, limit uint64) uint64 {
	return max(cmp.Or(limit/4*3, machine/2, 2<<30), minMemory)
}

// RuntimeMemory returns the bytes that the Go runtime may use in a process that runs only this node, for a machine and
// a cgroup limit, each of which is zero if unknown. It leaves an eighth for what the runtime does not count: the
// program's code and SQLite's pages. If that is too little for them, it leaves more, as far as the fixed costs allow.
func (c *Config) RuntimeMemory(machine, limit uint64) uint64 {
	const uncountedBytes = 48 << 20
	memory := c.Memory - max(c.Memory/8, min(uncountedBytes, c.Memory-min(c.Memory, minUnshared)))
	if c.Peered() {
		// With more than the default, a small container would have to page out the program's code.
		return max(memory, min(minEmbeddedMemory, defaultMemory(machine, limit))/8*7)
	}
	return memory
}

// divideMemory derives the sizes of the caches and budgets from the memory setting. The near cache gets what the
// modules leave of the shared part.
func (c *Config) divideMemory() {
	c.BufferBytes = int64(c.Memory / bufferPart)
	c.InUseBytes = int64(c.Memory / inUsePart)
	c.MaxTimers = int(c.Memory / timerPart / timerBytes)

	left := min(c.Memory/sharedPart, c.Memory-min(c.Memory, minUnshared))
	for _, section := range sectionsWith[MemoryUser](c) {
		left -= min(left, section.TakeMemory(c.Memory))
	}
	c.Near.MaxBytes = max(left, c.Memory/minNearPart)
	// The application caches share the near cache's part. One node holds all of their values, so they need more than a
	// small or crowded node's near cache has.
	c.ApplicationCacheBytes = max(c.Near.MaxBytes, c.Memory/8*3)
}
