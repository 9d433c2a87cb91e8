package cache

import (
	"cmp"
	"os"
	"runtime"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"klatch/bench/launch"
	"klatch/internal/loadgen"
)

// splitCPUs divides the CPUs between this process and the cache until the benchmark ends, so that neither slows down
// the other. A single CPU is shared. It records the numbers of CPUs in result.
func splitCPUs(r *loadgen.Runner, result *Result) launcher {
	var all, load unix.CPUSet
	r.Check(os.NewSyscallError("get CPU affinity", unix.SchedGetaffinity(0, &all)))
	cache := all
	for i := 0; load.Count() < all.Count()/2; i++ {
		if all.IsSet(i) {
			load.Set(i)
			cache.Clear(i)
		}
	}
	load = cmp.Or(load, all)
	result.LoadCores, result.CacheCores = load.Count(), cache.Count()
	r.Cleanup(func() { pinProcess(r, all) })
	pinProcess(r, load)
	return func(spec launch.Spec) *launch.Group {
		runtime.LockOSThread() // a process inherits the affinity of the thread that starts it
		defer runtime.UnlockOSThread()
		pinThread(r, 0, cache)
		defer pinThread(r, 0, load)
		return launch.Start(r, spec)
	}
}

// pinProcess restricts all threads of this process to a set of CPUs. New threads inherit the set.
func pinProcess(r *loadgen.Runner, set unix.CPUSet) {
	threads, err := procfs.AllThreads(os.Getpid())
	r.Check(err)
	for _, thread := range threads {
		pinThread(r, thread.PID, set)
	}
	runtime.GOMAXPROCS(set.Count())
}

// pinThread restricts a thread to a set of CPUs. The ID 0 is the calling thread.
func pinThread(r *loadgen.Runner, id int, set unix.CPUSet) {
	if err := unix.SchedSetaffinity(id, &set); err != unix.ESRCH { // ESRCH: the thread has exited
		r.Check(os.NewSyscallError("set CPU affinity", err))
	}
}
