// Package outlier detects gray failures by comparison: a component is degraded if its probes are persistently slow
// while the same probes of a peer are fast. See Huang et al., "Gray Failure: The Achilles' Heel of Cloud-Scale
// Systems", HotOS 2017.
//
// A [Meter] turns concurrent probes into one cost per [Interval], and a [History] holds the recent costs.
package outlier

import (
	"context"
	"slices"
	"sync"
	"time"

	"klatch/internal/clock"
)

const (
	// Interval is the sampling interval of a History.
	Interval = 250 * time.Millisecond
	// Failure is the cost of a failed probe, and the maximum cost.
	Failure = 4 * time.Second
	// Ratio is the factor by which a cost must exceed a peer's to count as an outlier. The margin keeps similarly slow
	// components from being flagged.
	Ratio = 4
	// MaxLate is how late a timer may fire before the process counts as CPU-starved, which makes every probe slow.
	MaxLate = 100 * time.Millisecond

	length  = 16 // entries in a History
	recent  = 6  // entries that Recent considers
	minHigh = 5  // high entries needed for a pattern
	minSpan = 8  // entries that the high ones must span, to rule out a single stall
	current = 2  // one of this many newest entries must be high
)

// Wait waits until the next sample is due, and reports whether its timer fired more than MaxLate late. It fails only if
// ctx is done.
//
// While the component is healthy, samples share the wake-ups of other tasks; see [clock.UntilTick]. Otherwise they are
// a full Interval apart, so that a number of bad samples stands for a minimum duration.
func Wait(ctx context.Context, healthy bool) (late bool, err error) {
	pause := Interval
	if healthy {
		pause = clock.UntilTick(Interval)
	}
	due := time.Now().Add(pause)
	err = clock.Sleep(ctx, pause)
	return time.Since(due) > MaxLate, err
}

// Meter measures probes that may overlap. The zero value is ready to use. It is safe for concurrent use.
type Meter struct {
	mu       sync.Mutex
	inFlight []*time.Time  // start times, oldest first
	worst    time.Duration // of the probes finished since the last Read
}

// Begin records the start of a probe. Call end exactly once with its result.
func (m *Meter) Begin() (end func(failed bool)) {
	began := new(time.Now())
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inFlight = append(m.inFlight, began)
	return func(failed bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		i := slices.Index(m.inFlight, began)
		if i < 0 {
			return // see Reset
		}
		m.inFlight = slices.Delete(m.inFlight, i, i+1)
		m.worst = max(m.worst, time.Since(*began), 1)
		if failed {
			m.worst = Failure
		}
	}
}

// Read returns the highest cost since the previous call, or 0 if there was no probe. A probe in flight costs its age,
// so one that hangs shows before its timeout.
func (m *Meter) Read() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	cost := m.worst
	m.worst = 0
	if len(m.inFlight) > 0 {
		cost = max(cost, time.Since(*m.inFlight[0]), 1)
	}
	return min(cost, Failure)
}

// InFlight returns the number of unfinished probes.
func (m *Meter) InFlight() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.inFlight)
}

// Reset discards the probes in flight.
func (m *Meter) Reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inFlight = nil
}

// History holds the costs of the last 4 s, one per Interval. A cost of 0 means "not measured". The zero value is empty.
type History struct {
	costs [length]time.Duration // newest last
}

// Add appends a cost and drops the oldest.
func (h *History) Add(cost time.Duration) {
	copy(h.costs[:], h.costs[1:])
	h.costs[length-1] = cost
}

// Peak returns the highest cost of the whole history.
func (h *History) Peak() time.Duration { return slices.Max(h.costs[:]) }

// Recent returns the median and maximum cost over the last 1.5 s. Unmeasured intervals count as Failure: only a
// component known to work can be better than another.
func (h *History) Recent() (median, worst time.Duration) {
	costs := [recent]time.Duration(h.costs[length-recent:])
	for i, cost := range costs {
		if cost == 0 {
			costs[i] = Failure
		}
	}
	slices.Sort(costs[:])
	return costs[recent/2], costs[recent-1]
}

// Exceeds reports whether the cost has reached limit repeatedly over at least 2 s, and still does. limit must be
// positive.
func (h *History) Exceeds(limit time.Duration) bool {
	high, first, last := 0, 0, 0
	for i, cost := range h.costs {
		if cost < limit {
			continue
		}
		high++
		if high == 1 {
			first = i
		}
		last = i
	}
	return high >= minHigh && last-first+1 >= minSpan && last >= length-current
}
