// Package vitals keeps what a node has done in the last 15 minutes. The web console draws its charts from it.
package vitals

import (
	"context"
	"sync"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/telemetry/metrics"
)

const (
	// Interval is the time that one sample covers.
	Interval = 5 * time.Second
	// Kept is how many samples a node keeps.
	Kept = int(15 * time.Minute / Interval)
)

// Counts are what a node has counted since its start. The fields below Processor are levels: they show the present state.
type Counts struct {
	Requests      metrics.Distribution // times until the answers began
	Store         metrics.Distribution // times that the operations on the store took
	Reads, Hits   uint64               // reads of records and cached pages, and those that were answered from memory
	Notifications uint64               // items of news sent to the other nodes
	Processor     time.Duration        // processor time

	Memory   uint64 // bytes that the process uses
	Sessions *int   // sessions in the store; nil if another node counts them
}

// Sample is what a node has done in one interval.
type Sample struct {
	Number        int64         `json:"n"` // see the function Number
	Requests      Times         `json:"q,omitempty"`
	Store         Times         `json:"t,omitempty"`
	Reads         uint64        `json:"r,omitempty"`
	Hits          uint64        `json:"h,omitempty"`
	Notifications uint64        `json:"w,omitempty"`
	Processor     time.Duration `json:"p,omitempty"`
	Memory        uint64        `json:"m,omitempty"`
	Sessions      *int          `json:"s,omitempty"`
}

// Number returns the number of the last interval that has ended. It is the same on all nodes, as far as their clocks are right.
func Number(now time.Time) int64 { return now.UnixNano()/int64(Interval) - 1 }

// Recorder takes a sample in each interval. It is safe for concurrent use.
type Recorder struct {
	read func() Counts
	now  func() time.Time

	mu      sync.Mutex // guards samples
	samples []Sample   // the newest is last
}

// New returns a recorder. Call Run to fill it.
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
		Number:   Number(at.Add(Interval / 2)), // a timer may end a little early
		Requests: since(last.Requests, next.Requests), Store: since(last.Store, next.Store),
		Reads: more(last.Reads, next.Reads), Hits: more(last.Hits, next.Hits), Notifications: more(last.Notifications, next.Notifications),
		Processor: next.Processor - last.Processor, Memory: next.Memory, Sessions: next.Sessions,
	}
}

// more returns the difference of two counts. A count falls when a tenant is removed.
func more(last, next uint64) uint64 { return max(last, next) - last }

func (r *Recorder) keep(s Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.samples = Join(r.samples, []Sample{s})
}

// After returns the samples with higher numbers. The caller must not change them.
func (r *Recorder) After(number int64) []Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range r.samples {
		if s.Number > number {
			return r.samples[i:]
		}
	}
	return nil
}

// Join returns a new slice with the newest samples of both slices. Every sample in more must be newer than all samples in known.
func Join(known, more []Sample) []Sample {
	all := make([]Sample, 0, len(known)+len(more))
	all = append(append(all, known...), more...)
	return all[max(0, len(all)-Kept):]
}
