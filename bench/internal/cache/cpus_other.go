//go:build !linux

package cache

import (
	"runtime"

	"klatch/bench/launch"
	"klatch/internal/loadgen"
)

// splitCPUs does nothing without Linux's CPU affinity: the load generator and the cache share all CPUs.
func splitCPUs(r *loadgen.Runner, result *Result) launcher {
	result.LoadCores, result.CacheCores = runtime.NumCPU(), runtime.NumCPU()
	return func(spec launch.Spec) *launch.Group { return launch.Start(r, spec) }
}
