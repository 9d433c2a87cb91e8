// Package vitals keeps the last 15 minutes of a node's main metrics.
package vitals

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/telemetry/metrics"
)

const (
	// Interval is the sampling interval.
	Interval = 5 * time.Second
	// Kept is the number of samples retained.
	Kept = int(15 * time.Minute / Interval)
)

// Counts holds a node's cumulative counters. The fields below CPU are gauges.
type Counts struct {
	Requests      metrics.Distribution // time until each response began
	Store         metrics.Distribution // store operation latency
	Errors        uint64               // 5xx responses and the modules' failed requests
	Reads, Hits   uint64               // reads of records and cached responses, and the cache hits among them
	Notifications uint64               // notifications sent to peers
	CPU           time.Duration        // CPU time

	Memory   uint64 // process memory in bytes
	Sessions *int   // sessions in the store; nil if another node counts them
}

// Sample is a node's activity during one interval.
type Sample struct {
	Number        int64         `json:"n"` // see the function Number
	Errors        uint64        `json:"e,omitempty"`
	Requests      Times         `json:"q,omitempty"`
	Store         Times         `json:"t,omitempty"`
	Reads         uint64        `json:"r,omitempty"`
	Hits          uint64        `json:"h,omitempty"`
	Notifications uint64        `json:"w,omitempty"`
	CPU           time.Duration `json:"p,omitempty"`
	Memory        uint64        `json:"m,omitempty"`
	Sessions      *int          `json:"s,omitempty"`
}

// Number returns the index of the last completed interval. It is the same on all nodes, up to clock skew.
func Number(now time.Time) int64 { return now.UnixNano()/int64(Interval) - 1 }

// Recorder takes one sample per interval. It is safe for concurrent use.
type Recorder struct {
	read func() Counts
	now  func() time.Time

	mu      sync.Mutex // guards samples
	samples []Sample   // newest last
}

// New returns a Recorder. Call Run to start sampling.
func New(read func() Counts, now func() time.Time) *Recorder { return &Recorder{read: read, now: now} }

// Run takes samples until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	last := r.read()
	for {
		now := r.now()
		if clock.Sleep(ctx, now.Truncate(Interval).Add(Interval).Sub(now)) != nil {
			return
		}
		next := r.read()
		r.keep(sample(r.now(), last, next))
		last = next
	}
}

func sample(at time.Time, last, next Counts) Sample {
	return Sample{
		Number:   Number(at.Add(Interval / 2)), // a timer may fire slightly early
		Requests: since(last.Requests, next.Requests), Store: since(last.Store, next.Store),
		Errors: increase(last.Errors, next.Errors),
		Reads:  increase(last.Reads, next.Reads), Hits: increase(last.Hits, next.Hits),
		Notifications: increase(last.Notifications, next.Notifications),
		CPU:           next.CPU - last.CPU, Memory: next.Memory, Sessions: next.Sessions,
	}
}

// increase returns the growth of a counter, clamped to zero. Counters drop when a tenant is removed.
func increase(last, next uint64) uint64 { return max(last, next) - last }

func (r *Recorder) keep(s Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.samples = Join(r.samples, []Sample{s})
}

// After returns the samples numbered above number. The caller must not modify them.
func (r *Recorder) After(number int64) []Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.samples[firstFrom(r.samples, number+1):]
}

// firstFrom returns the index of the first sample whose number is at least number.
func firstFrom(samples []Sample, number int64) int {
	return sort.Search(len(samples), func(i int) bool { return samples[i].Number >= number })
}

// Join concatenates two sample slices into a new one, keeping the newest Kept samples. Where they overlap, more wins.
func Join(known, more []Sample) []Sample {
	if len(more) > 0 {
		known = known[:firstFrom(known, more[0].Number)]
	}
	all := slices.Concat(known, more)
	return all[max(0, len(all)-Kept):]
}
