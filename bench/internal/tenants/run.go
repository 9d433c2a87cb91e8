package tenants

import (
	"cmp"
	"math"
	"slices"
	"time"

	"klatch/internal/loadgen"
)

// Options configure [Options.Measure].
type Options struct {
	Tenants  []int         // numbers of tenants
	Handlers []int         // numbers of request handlers
	Threads  []int         // numbers of concurrent clients
	Time     time.Duration // per cell
	Changes  int           // tenants to add and remove, in a cluster with the largest number of Tenants
}

// run is the state that the experiments share.
type run struct {
	*loadgen.Runner
	*Options
	*Result
}

// Measure runs the three experiments. Pass it to [loadgen.Run].
func (o *Options) Measure(runner *loadgen.Runner, result *Result) {
	r := run{runner, o, result}
	if o.Time < timeSlice {
		r.Check(loadgen.Invalid("--time %s: use at least %s", o.Time, timeSlice))
	}
	r.Check(cmp.Or(
		loadgen.InRange("--tenants", 1, 100_000, o.Tenants...),
		loadgen.InRange("--handlers", 0, 10_000, o.Handlers...),
		loadgen.InRange("--threads", 1, 1000, o.Threads...),
		loadgen.InRange("--changes", 1, math.MaxInt32, o.Changes),
	))
	r.Scope(r.grid)
	r.Scope(r.changes)
	r.Scope(r.neighbor)
}

// median returns the median of values, which must not be empty.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
