package cache

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/bench/report"
	"klatch/internal/sys/clock"
)

// Phase is a part of the measurement of one cache.
type Phase string

// The phases, in this order.
const (
	Fill   Phase = "fill" // the clients request each object once
	Steady Phase = "top1" // all clients send requests as fast as they can, by popularity
	Rising Phase = "inc"  // like Steady, with a growing number of clients
)

// risingTo is the number of clients at the end of the rising phase, as a multiple of the clients in the steady phase.
const risingTo = 4

// load describes the requests of one phase.
type load struct {
	addresses []string // host:port of each node of the cache
	objects   []object
	content   content
	clients   int
	seed      uint64
	// next returns the number of the next object for a client. It returns false if there is no object left.
	next func(random *rand.Rand) (number int, ok bool)
	// joins returns the time between the beginning of the phase and the first request of a client.
	joins func(client int) time.Duration
	times *report.Recorder
}

// tally has the results of one client.
type tally struct {
	requests int64
	bytes    int64
	errors   int64
	sample   string // the first error
}

func (t *tally) add(other *tally) {
	t.requests += other.requests
	t.bytes += other.bytes
	t.errors += other.errors
	if t.sample == "" {
		t.sample = other.sample
	}
}

// run runs all clients until ctx ends or there is no object left.
func (l *load) run(ctx context.Context) *tally {
	tallies := make([]tally, l.clients)
	var working sync.WaitGroup
	for i := range tallies {
		working.Go(func() { l.client(ctx, i, &tallies[i]) })
	}
	working.Wait()
	all := &tally{}
	for i := range tallies {
		all.add(&tallies[i])
	}
	return all
}

func (l *load) client(ctx context.Context, number int, t *tally) {
	if clock.Sleep(ctx, l.joins(number)) != nil {
		return
	}
	random := rand.New(rand.NewPCG(l.seed, uint64(number)+2))
	c := newClient(l.addresses[number%len(l.addresses)], l.content)
	defer c.close()
	for ctx.Err() == nil {
		object, ok := l.next(random)
		if !ok {
			return
		}
		begin := time.Now()
		got, err := c.get(object, l.objects[object].size)
		took := time.Since(begin)
		t.requests++
		t.bytes += got
		if err != nil {
			t.errors++
			if t.sample == "" {
				t.sample = err.Error()
			}
			_ = clock.Sleep(ctx, errorPause) // do not flood a cache that refuses every request
			continue
		}
		l.times.Add(took)
	}
}

// errorPause is the pause of a client after an error.
const errorPause = 10 * time.Millisecond

// each returns a function for load.next. This function returns each object once, in random order.
func each(objects int, seed uint64) func(*rand.Rand) (int, bool) {
	order := rand.New(rand.NewPCG(seed, 1)).Perm(objects)
	var taken atomic.Int64
	return func(*rand.Rand) (int, bool) {
		at := taken.Add(1) - 1
		if at >= int64(len(order)) {
			return 0, false
		}
		return order[at], true
	}
}
