package cache

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"klatch/internal/bench/peers"
	"klatch/internal/bench/report"
	"klatch/internal/sys/clock"
)

// Run measures all caches with all workloads. For each workload, it measures one cache directly after the other. So
// other load on the machine affects all caches in a similar way. Each cache is empty at the beginning. If ctx ends
// early, it returns the results so far.
func Run(ctx context.Context, opts Options) (result Result, err error) {
	if err := opts.setDefaults(); err != nil {
		return result, err
	}
	processors, err := divide()
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, processors.restore()) }()
	result = Result{Seed: opts.Seed, LoadCores: processors.load.Count(), CacheCores: processors.caches.Count()}
	missing := map[string]bool{}
	for _, w := range opts.Workloads {
		for _, name := range append([]string{alone}, opts.caches()...) {
			if missing[name] {
				continue
			}
			opts.Progress(fmt.Sprintf("%s, %s", w, name))
			rows, err := measure(ctx, &opts, processors, w, name)
			result.Rows = append(result.Rows, rows...)
			switch {
			case errors.Is(err, peers.ErrMissing) && opts.Caches == nil:
				missing[name] = true
				result.Missing = append(result.Missing, err.Error())
			case err != nil:
				return result, fmt.Errorf("%s, %s: %w", w, name, err)
			}
		}
	}
	return result, nil
}

// measure runs the phases of one workload on one cache.
func measure(ctx context.Context, opts *Options, processors *cores, w Workload, name string) (rows []Row, err error) {
	objects, c := w.catalogue(opts.Objects, opts.Seed), newContent(opts.Seed)
	from, err := startOrigin(objects, c)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.stop()) }()
	m := meter{origin: from, usage: noUsage}
	addresses := []string{from.address}
	if name != alone {
		var tested *peers.Cache
		if err := processors.forCaches(func() (err error) {
			tested, err = peers.Start(ctx, name, from.address, opts.Keep)
			return err
		}); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, tested.Stop()) }()
		m.usage, m.trims, addresses = tested.Usage, tested.Trims, tested.Addresses
	}
	for _, p := range opts.phases(objects) {
		if name == alone && p.phase != Steady {
			continue
		}
		p.load.addresses, p.load.objects, p.load.content = addresses, objects, c
		row, err := m.run(ctx, p)
		if err != nil {
			return rows, err
		}
		row.Cache, row.Workload = name, w
		rows = append(rows, row)
		if p.phase == Fill && clock.Sleep(ctx, m.trims) != nil {
			return rows, context.Cause(ctx)
		}
	}
	return rows, nil
}

// noUsage replaces Cache.Usage when there is no cache between the load tool and the origin.
func noUsage() (peers.Usage, error) { return peers.Usage{}, nil }

// phase is the load of a phase and its time limit.
type phase struct {
	phase Phase
	limit time.Duration
	load  load
}

func (o *Options) phases(objects []object) []phase {
	shares := zipf(len(objects), o.Exponent)
	popular := func(random *rand.Rand) (int, bool) { return shares.draw(random), true }
	immediately := func(int) time.Duration { return 0 }
	most := o.Clients * risingTo
	return []phase{
		{Fill, maxFill, load{clients: o.Clients, seed: o.Seed, next: each(len(objects), o.Seed), joins: immediately}},
		{Steady, o.Steady, load{clients: o.Clients, seed: o.Seed + 1, next: popular, joins: immediately}},
		{Rising, o.Rising, load{clients: most, seed: o.Seed + 2, next: popular, joins: func(client int) time.Duration {
			return o.Rising * time.Duration(client) / time.Duration(most)
		}}},
	}
}

// meter runs a phase and measures it.
type meter struct {
	origin *origin
	usage  func() (peers.Usage, error)
	trims  time.Duration
}

func (m *meter) run(ctx context.Context, p phase) (Row, error) {
	before, err := m.usage()
	if err != nil {
		return Row{}, err
	}
	requests, bytes, own := m.origin.requests.Load(), m.origin.bytes.Load(), ownCPU()
	p.load.times = report.NewRecorder()
	limited, cancel := context.WithTimeout(ctx, p.limit)
	defer cancel()
	begin := time.Now()
	seen := p.load.run(limited)
	took := time.Since(begin)
	own = ownCPU() - own
	after, err := m.usage()
	if err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return Row{}, err
	}
	row := Row{
		Phase: p.phase, Seconds: took.Seconds(), Requests: seen.requests, Bytes: seen.bytes, Errors: seen.errors, Sample: seen.sample,
		Times: p.load.times.Times(), CPU: (after.CPU - before.CPU).Seconds(), LoadCPU: own.Seconds(), Memory: after.Memory, Disk: after.Disk,
	}
	row.DocumentHits = hitRatio(m.origin.requests.Load()-requests, seen.requests)
	if p.phase == Rising {
		row.OverTime = p.load.times.OverTime()
	}
	row.ByteHits = hitRatio(m.origin.bytes.Load()-bytes, seen.bytes)
	return row, nil
}

// hitRatio returns the share that did not come from the origin. Both arguments are numbers of requests, or both are
// numbers of bytes. A cache may fetch more than the clients get, because it fetches objects ahead of time. Then the
// ratio is 0.
func hitRatio(fetched, got int64) float64 {
	if got == 0 {
		return 0
	}
	return max(0, 1-float64(fetched)/float64(got))
}

// ownCPU returns the CPU time of this process, which runs the load tool and the origin.
func ownCPU() time.Duration {
	var usage syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &usage) != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
