package tenants

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"klatch/internal/bench"
)

// Options configure [Run].
type Options struct {
	Tenants  []int         // numbers of tenants
	Handlers []int         // numbers of request handlers
	Threads  []int         // numbers of concurrent clients
	Time     time.Duration // per cell
	Changes  int           // tenants to add and remove, in a cluster with the largest number of Tenants
}

// run is the state that the experiments share.
type run struct {
	Options
	result Result
	logf   bench.Logf
	client *bench.Client
	sites  []*site // started by the current experiment
}

// Run runs the benchmark. After an error, it returns the results so far.
func Run(ctx context.Context, o Options, logf bench.Logf) (Result, error) {
	r := &run{Options: o, logf: logf, client: bench.NewClient()}
	defer r.client.CloseIdleConnections()
	err := cmp.Or(
		bench.InRange("--tenants", 1, 100_000, o.Tenants...),
		bench.InRange("--handlers", 0, 10_000, o.Handlers...),
		bench.InRange("--threads", 1, 1000, o.Threads...),
		bench.InRange("--changes", 1, math.MaxInt32, o.Changes),
	)
	if o.Time < timeSlice {
		err = bench.Invalid("--time %s: use at least %s", o.Time, timeSlice)
	}
	for _, experiment := range []func(context.Context) error{r.grid, r.changes, r.neighbor} {
		if err == nil {
			err = errors.Join(experiment(ctx), r.stopSites())
		}
	}
	return r.result, err
}

// decile returns the nth decile of values, which it sorts.
func decile(n int, values []float64) float64 {
	slices.Sort(values)
	return values[len(values)*n/10]
}
