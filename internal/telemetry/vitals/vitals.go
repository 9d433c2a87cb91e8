// Package vitals keeps the history of a node's main metrics: the last 15 minutes in detail, and the last 24 hours
// in summary.
package vitals

import (
	"cmp"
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
	// Kept is the number of samples retained for each of the two ranges.
	Kept = int(15 * time.Minute / Interval)
	// DayStep is the number of intervals that one sample of the last 24 hours summarizes.
	DayStep = int64(24 * time.Hour / Interval / time.Duration(Kept))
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

// Sample is a node's activity during one interval, or the summary of up to DayStep of them.
type Sample struct {
	Number        int64         `json:"n"`           // see the function Number; divided by DayStep in a summary
	Intervals     int           `json:"i,omitempty"` // that a summary covers
	Errors        uint64        `json:"e,omitempty"`
	Requests      Times         `json:"q,omitempty"`
	Store         Times         `json:"t,omitempty"`
	Reads         uint64        `json:"r,omitempty"`
	Hits          uint64        `json:"h,omitempty"`
	Notifications uint64        `json:"w,omitempty"`
	CPU           time.Duration `json:"p,omitempty"`
	Memory        uint64        `json:"m,omitempty"` // the peak, in a summary
	Sessions      *int          `json:"s,omitempty"`
}

// Seconds returns the time that the sample covers.
func (s Sample) Seconds() float64 { return float64(max(s.Intervals, 1)) * Interval.Seconds() }

// with returns a summary that also covers the next interval. It shares no memory with s, which readers may hold.
func (s Sample) with(next Sample) Sample {
	requests, store := Times{}, Times{}
	for _, part := range []Sample{s, next} {
		requests.Add(part.Requests)
		store.Add(part.Store)
	}
	return Sample{
		Number: next.Number / DayStep, Intervals: s.Intervals + 1, Requests: requests, Store: store,
		Errors: s.Errors + next.Errors, Reads: s.Reads + next.Reads, Hits: s.Hits + next.Hits,
		Notifications: s.Notifications + next.Notifications, CPU: s.CPU + next.CPU,
		Memory: max(s.Memory, next.Memory), Sessions: cmp.Or(next.Sessions, s.Sessions),
	}
}

// Number returns the index of the last completed interval. It is the same on all nodes, up to clock skew.
func Number(now time.Time) int64 { return now.UnixNano()/int64(Interval) - 1 }

// Recorder takes one sample per interval. It is safe for concurrent use.
type Recorder struct {
	read func() Counts
	now  func() time.Time

	mu      sync.Mutex // guards the fields below
	samples []Sample   // newest last
	day     []Sample   // summaries; the last one may be incomplete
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
	var summary Sample
	if last := len(r.day) - 1; last >= 0 && r.day[last].Number == s.Number/DayStep {
		summary = r.day[last]
	}
	r.day = Join(r.day, []Sample{summary.with(s)})
}

// After returns the samples numbered above number. The caller must not modify them.
func (r *Recorder) After(number int64) []Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.samples[firstFrom(r.samples, number+1):]
}

// DayAfter is like After, but returns the summaries that cover those samples, for up to 24 hours.
func (r *Recorder) DayAfter(number int64) []Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.day[firstFrom(r.day, (number+1)/DayStep):]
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
