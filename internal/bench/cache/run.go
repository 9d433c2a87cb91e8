package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"klatch/internal/bench"
	"klatch/internal/bench/launch"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/platform"
)

// Options configure [Run].
type Options struct {
	Caches         []string // nil: all that are installed
	Workloads      []string // nil: all but 1k and 64k
	Clients        int      // connections in the steady phase
	Capacity       int64    // of each cache, in MiB
	Objects        int64    // total size of the objects, in MiB; 0: twice Capacity
	Steady, Rising time.Duration
	Exponent       float64 // of Zipf's law; higher values favor popular objects
	Seed           uint64  // determines the objects and each client's requests
}

// The phases, in order.
const (
	fill   = "fill"
	steady = "top1"
	rising = "inc"
)

const (
	noCache = "(none)" // the name for requests that go directly to the origin

	maxClients     = 2500
	risingFactor   = 4 // clients at the end of the rising phase, relative to the steady phase
	fillTimeout    = time.Minute
	requestTimeout = 30 * time.Second
	errorBackoff   = 10 * time.Millisecond // avoids flooding a cache that rejects every request
	nginxTrim      = 11 * time.Second      // nginx enforces its size limit only every ten seconds
)

var caches = []string{"klatch", "nginx", "varnish", "trafficserver"}

func (o *Options) validate() error {
	for _, name := range o.Workloads {
		if workloads[name] == nil {
			return bench.Invalid("workload %q: use some of %v, 1k and 64k", name, defaultWorkloads)
		}
	}
	for _, name := range o.Caches {
		if !slices.Contains(caches, name) {
			return bench.Invalid("cache %q: use some of %v", name, caches)
		}
	}
	if o.Capacity < 8 || o.Objects < 0 {
		return bench.Invalid("--keep must be at least 8 MiB, and --objects at least 1 MiB")
	}
	if o.Steady <= 0 || o.Rising <= 0 || o.Exponent < 0 {
		return bench.Invalid("durations must be positive, and --zipf must not be negative")
	}
	return bench.InRange("--clients", 1, maxClients, o.Clients)
}

// Run measures each cache with each workload. It measures the caches of one workload back to back, so that other load
// on the machine affects them alike. After an error, it returns the results so far.
func Run(ctx context.Context, o Options, logf bench.Logf) (result Result, err error) {
	if err := o.validate(); err != nil {
		return result, err
	}
	cpus, err := splitCPUs()
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, cpus.restore()) }()
	result = Result{Seed: o.Seed, LoadCores: cpus.load.Count(), CacheCores: cpus.cache.Count()}
	names, missing := o.Caches, map[string]bool{}
	if names == nil {
		names = caches
	}
	if o.Workloads == nil {
		o.Workloads = defaultWorkloads
	}
	for _, workload := range o.Workloads {
		for _, name := range append([]string{noCache}, names...) {
			if missing[name] {
				continue
			}
			logf("%s, %s", workload, name)
			t := &trial{Options: o, workload: workload, cache: name}
			err := t.run(ctx, cpus)
			result.Rows = append(result.Rows, t.rows...)
			if errors.Is(err, launch.ErrMissing) && o.Caches == nil {
				missing[name] = true
				result.Missing = append(result.Missing, err.Error())
			} else if err != nil {
				return result, fmt.Errorf("%s, %s: %w", workload, name, err)
			}
		}
	}
	return result, nil
}

// trial measures one cache with one workload.
type trial struct {
	Options
	workload, cache string

	origin  *origin
	address string        // where the requests go
	group   *launch.Group // nil for noCache
	rows    []Row
}

func (t *trial) run(ctx context.Context, cpus *cpuSplit) (err error) {
	t.origin = newOrigin(catalog(t.workload, cmp.Or(t.Objects, 2*t.Capacity)*mib, t.Seed))
	server := httptest.NewServer(t.origin)
	defer server.Close()
	t.address = server.Listener.Addr().String()
	if t.cache == noCache {
		return t.measure(ctx, steady)
	}
	err = cpus.forCache(func() (err error) {
		t.group, err = launch.Start(ctx, launch.Spec{Name: t.cache, Origin: t.address, Bytes: t.Capacity * mib})
		return err
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.group.Stop()) }()
	t.address = t.group.Addresses[0]
	for _, phase := range []string{fill, steady, rising} {
		if phase == steady && t.cache == "nginx" {
			_ = clock.Sleep(ctx, nginxTrim) // measure reports a cancellation
		}
		if err := t.measure(ctx, phase); err != nil {
			return err
		}
	}
	return nil
}

// load returns the workload of a phase, without Do, and the function that selects the object for a client's request.
func (t *trial) load(phase string) (w bench.Workload, pick func(client, n int) int) {
	objects, seed := len(t.origin.objects), t.Seed+1
	w = bench.Workload{Clients: t.Clients, Duration: t.Steady, KeepGoing: true}
	switch phase {
	case fill:
		w.Total, w.Duration = objects, fillTimeout
		order := rand.New(rand.NewPCG(t.Seed, 1)).Perm(objects)
		return w, func(_, n int) int { return order[n] }
	case rising:
		w.Clients *= risingFactor
		w.Duration, w.Stagger = t.Rising, t.Rising/time.Duration(w.Clients)
		seed++
	}
	popularity, random := zipf(objects, t.Exponent), make([]*rand.Rand, w.Clients)
	for i := range random {
		random[i] = rand.New(rand.NewPCG(seed, uint64(i)+2))
	}
	return w, func(client, _ int) int { return popularity.draw(random[client]) }
}

// measure runs a phase and appends its row.
func (t *trial) measure(ctx context.Context, phase string) error {
	w, pick := t.load(phase)
	conns, buffers := make([]bench.Conn, w.Clients), make([][64 * kib]byte, w.Clients)
	for i := range conns {
		conns[i].Address, conns[i].Timeout = t.address, requestTimeout
		defer conns[i].Close()
	}
	var received atomic.Int64
	w.Do = func(ctx context.Context, client, n int) error {
		id := pick(client, n)
		err := conns[client].Send(http.MethodGet, objectsPath+strconv.Itoa(id), "", func(r *http.Response) error {
			got, err := verify(r, t.origin.body(id), buffers[client][:])
			received.Add(int64(got))
			return err
		})
		if err != nil {
			_ = clock.Sleep(ctx, errorBackoff) // Run reports a cancellation
		}
		return err
	}
	before, beforeErr := t.usage()
	t.origin.requests.Store(0)
	t.origin.bytes.Store(0)
	w.Recorder = bench.NewRecorder()
	cpu := platform.CPUTime()
	err := w.Run(ctx)
	cpu = platform.CPUTime() - cpu
	used, afterErr := t.usage()
	if err := cmp.Or(err, beforeErr, afterErr); err != nil {
		return err
	}
	used.CPU -= before.CPU
	s := w.Recorder.Stats()
	row := Row{
		Cache: t.cache, Workload: t.workload, Phase: phase, Times: s.Times, Usage: used, LoadCPU: cpu.Seconds(),
		Seconds: s.Seconds, Requests: int64(s.Count + s.Errors), Bytes: received.Load(), Errors: s.Errors,
		Sample: cmp.Or(s.Samples...),
	}
	row.DocumentHits = hitRatio(t.origin.requests.Load(), row.Requests)
	row.ByteHits = hitRatio(t.origin.bytes.Load(), row.Bytes)
	if phase == rising {
		row.Times = w.Recorder.Timeline()
	}
	t.rows = append(t.rows, row)
	return nil
}

func (t *trial) usage() (launch.Usage, error) {
	if t.group == nil {
		return launch.Usage{}, nil
	}
	return t.group.Usage()
}

// hitRatio returns the share of requests or bytes that did not come from the origin. It is 0 for a cache that
// prefetched more than it served.
func hitRatio(fetched, served int64) float64 {
	return float64(max(served-fetched, 0)) / float64(max(served, 1))
}
