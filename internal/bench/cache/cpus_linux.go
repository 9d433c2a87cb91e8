package cache

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// cpuSplit divides the CPUs between the load generator and the cache, so that neither slows down the other.
type cpuSplit struct{ all, load, cache unix.CPUSet }

// splitCPUs pins this process to half of the CPUs. A single CPU is shared.
func splitCPUs() (*cpuSplit, error) {
	c := &cpuSplit{}
	if err := unix.SchedGetaffinity(0, &c.all); err != nil {
		return nil, fmt.Errorf("get CPU affinity: %w", err)
	}
	c.cache = c.all
	for i := 0; c.load.Count() < c.all.Count()/2; i++ {
		if c.all.IsSet(i) {
			c.load.Set(i)
			c.cache.Clear(i)
		}
	}
	c.load = cmp.Or(c.load, c.all)
	return c, pin(&c.load)
}

// restore lets this process use all CPUs again.
func (c *cpuSplit) restore() error { return pin(&c.all) }

// pin restricts all threads of this process to a set of CPUs. New threads inherit the set.
func pin(set *unix.CPUSet) error {
	threads, err := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if err := unix.SchedSetaffinity(id, set); err != nil && err != unix.ESRCH { // ESRCH: the thread has exited
			return fmt.Errorf("set CPU affinity: %w", err)
		}
	}
	runtime.GOMAXPROCS(set.Count())
	return err
}

// forCache calls start so that the processes it starts run on the cache's CPUs.
func (c *cpuSplit) forCache(start func() error) error {
	runtime.LockOSThread() // a process inherits the affinity of the thread that starts it
	defer runtime.UnlockOSThread()
	if err := unix.SchedSetaffinity(0, &c.cache); err != nil {
		return fmt.Errorf("set CPU affinity: %w", err)
	}
	return errors.Join(start(), unix.SchedSetaffinity(0, &c.load))
}
