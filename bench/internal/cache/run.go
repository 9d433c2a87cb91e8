package cache

import (
	"cmp"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"klatch/bench/launch"
	"klatch/internal/clock"
	"klatch/internal/loadgen"
	"klatch/internal/platform"
)

// Options configure [Options.Measure].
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
			return loadgen.Invalid("workload %q: use some of %v, 1k and 64k", name, defaultWorkloads)
		}
	}
	for _, name := range o.Caches {
		if !slices.Contains(caches, name) {
			return loadgen.Invalid("cache %q: use some of %v", name, caches)
		}
	}
	if o.Capacity < 8 || o.Objects < 0 {
		return loadgen.Invalid("--keep must be at least 8 MiB, and --objects at least 1 MiB")
	}
	if o.Steady <= 0 || o.Rising <= 0 || o.Exponent < 0 {
		return loadgen.Invalid("durations must be positive, and --zipf must not be negative")
	}
	return loadgen.InRange("--clients", 1, maxClients, o.Clients)
}

// Measure measures each cache with each workload. It measures the caches of one workload back to back, so that other
// load on the machine affects them alike. Pass it to [loadgen.Run].
func (o *Options) Measure(r *loadgen.Runner, result *Result) {
	r.Check(o.validate())
	result.Seed = o.Seed
	start := splitCPUs(r, result)
	if o.Caches == nil {
		for _, name := range caches {
			if _, err := launch.Find(name); err != nil {
				result.Missing = append(result.Missing, err.Error())
			} else {
				o.Caches = append(o.Caches, name)
			}
		}
	}
	if o.Workloads == nil {
		o.Workloads = defaultWorkloads
	}
	for _, workload := range o.Workloads {
		for _, name := range append([]string{noCache}, o.Caches...) {
			r.Step("%s, %s", workload, name)
			t := &trial{Runner: r, Options: o, result: result, workload: workload, cache: name}
			r.Scope(func() { t.run(start) })
		}
	}
}

// launcher starts a cache on the CPUs that are set aside for it.
type launcher func(launch.Spec) *launch.Group

// trial measures one cache with one workload.
type trial struct {
	*loadgen.Runner
	*Options
	result          *Result
	workload, cache string

	origin  *origin
	address string        // where the requests go
	group   *launch.Group // nil for noCache
}

func (t *trial) run(start launcher) {
	t.origin = newOrigin(catalog(t.workload, cmp.Or(t.Objects, 2*t.Capacity)*mib, t.Seed))
	server := httptest.NewServer(t.origin)
	t.Cleanup(server.Close)
	t.address = server.Listener.Addr().String()
	if t.cache == noCache {
		t.measure(steady)
		return
	}
	t.group = start(launch.Spec{Name: t.cache, Origin: t.address, Bytes: t.Capacity * mib})
	t.address = t.group.Addresses[0]
	t.measure(fill)
	if t.cache == "nginx" {
		t.Check(clock.Sleep(t.Context, nginxTrim))
	}
	t.measure(steady)
	t.measure(rising)
}

// load returns the workload of a phase, without Do, and the function that selects the object for a client's request.
func (t *trial) load(phase string) (w loadgen.Workload, pick func(client, n int) int) {
	objects, seed := len(t.origin.objects), t.Seed+1
	w = loadgen.Workload{Clients: t.Clients, Duration: t.Steady}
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
func (t *trial) measure(phase string) {
	w, pick := t.load(phase)
	conns, buffers := make([]loadgen.Conn, w.Clients), make([][64 * kib]byte, w.Clients)
	for i := range conns {
		conns[i].Address, conns[i].Timeout = t.address, requestTimeout
		defer conns[i].Close()
	}
	var received atomic.Int64
	var recorder loadgen.Recorder
	w.Do = func(client, n int) {
		start, id := time.Now(), pick(client, n)
		err := conns[client].Send(http.MethodGet, objectsPath+strconv.Itoa(id), "", func(r *http.Response) error {
			got, err := verify(r, t.origin.body(id), buffers[client][:])
			received.Add(int64(got))
			return err
		})
		recorder.Add(time.Since(start), err)
		if err != nil {
			time.Sleep(errorBackoff)
		}
	}
	row := Row{Cache: t.cache, Workload: t.workload, Phase: phase}
	t.origin.requests.Store(0)
	t.origin.bytes.Store(0)
	cacheCPU, loadCPU := t.group.Usage().CPU, platform.CPUTime()
	row.Seconds = t.Run(w).Seconds()
	row.LoadCPU = (platform.CPUTime() - loadCPU).Seconds()
	row.Usage = t.group.Usage()
	row.CPU -= cacheCPU

	s := recorder.Stats()
	row.Times = s.Times
	row.Errors = s.Errors
	row.Sample = cmp.Or(s.Samples...)
	row.Requests = int64(s.Count + s.Errors)
	row.Bytes = received.Load()
	row.DocumentHits = hitRatio(t.origin.requests.Load(), row.Requests)
	row.ByteHits = hitRatio(t.origin.bytes.Load(), row.Bytes)
	if phase == rising {
		row.Times = recorder.Timeline()
	}
	t.result.Rows = append(t.result.Rows, row)
}

// hitRatio returns the share of requests or bytes that did not come from the origin. It is 0 for a cache that
// prefetched more than it served.
func hitRatio(fetched, served int64) float64 {
	return float64(max(served-fetched, 0)) / float64(max(served, 1))
}
