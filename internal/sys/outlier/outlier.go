// Package outlier detects gray failures by comparison: a part is degraded if its probes are slow for some time while the
// same probes of a peer are fast. See Huang et al., "Gray Failure: The Achilles' Heel of Cloud-Scale Systems", HotOS 2017.
//
// A [Meter] turns concurrent probes into one cost per [Interval], and a [History] holds the recent costs.
package outlier

import (
	"slices"
	"sync"
	"time"
)

const (
	// Interval is the time between two entries of a History.
	Interval = 250 * time.Millisecond
	// Failure is the cost of a probe that has failed, and the highest cost.
	Failure = 4 * time.Second
	// Ratio is how many times higher than a peer's cost a cost must be to count against it. The margin keeps parts
	// that are about equally slow from counting as outliers.
	Ratio = 4
	// MaxLate is how late a timer may fire before the process counts as short of CPU time, which makes any probe slow.
	MaxLate = 100 * time.Millisecond

	length  = 16 // entries of a History
	recent  = 6  // entries that describe the present
	minHigh = 5  // high entries that make a pattern
	minSpan = 8  // entries from the first high one to the last, so that a single stall is no pattern
	current = 2  // one of this many newest entries must be high
)

// Meter measures probes that may overlap. The zero value is ready to use. It is safe for concurrent use.
type Meter struct {
	mu       sync.Mutex
	inFlight []*time.Time  // start times, the oldest first
	worst    time.Duration // of the probes that have ended since the last Read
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

// InFlight returns the number of probes that have begun and not ended.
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
	costs [length]time.Duration // the newest last
}

// Add appends a cost and drops the oldest.
func (h *History) Add(cost time.Duration) {
	copy(h.costs[:], h.costs[1:])
	h.costs[length-1] = cost
}

// Peak returns the highest cost of the whole history.
func (h *History) Peak() time.Duration { return slices.Max(h.costs[:]) }

// Recent returns the median and the highest cost of the last 1.5 s. What was not measured counts as Failure: only a
// part that is known to work can be better than another.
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
		if high++; high == 1 {
			first = i
		}
		last = i
	}
	return high >= minHigh && last-first+1 >= minSpan && last >= length-current
}
