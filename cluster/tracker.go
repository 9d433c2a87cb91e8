package cluster

import (
	"slices"
	"time"

	"klatch/proto"
)

// tracker records which of a sender's batches have arrived. It stores gaps as ranges, so memory use is independent of
// their size. It does no I/O and reads no clock.
type tracker struct {
	floor uint64 // batches up to here predate first contact or are covered by a barrier
	top   uint64 // highest number the sender has used; at least floor
	gaps  []gap  // the missing batches between floor and top, in ascending order
}

// gap is a range of missing batches.
type gap struct {
	first, last uint64
	since       time.Time // when the gap was detected
}

const (
	// maxGaps bounds a tracker's memory and the size of a RepairRequest.
	maxGaps = 256
	// maxMissing caps the missing batches per sender. Beyond it, the node raises the staleness barrier instead of
	// requesting them.
	maxMissing = 2048
)

// trackerFrom returns a tracker for the batches after baseline.
func trackerFrom(baseline uint64) tracker { return tracker{floor: baseline, top: baseline} }

// observe records the arrival of a batch.
func (t *tracker) observe(seq uint64, now time.Time) {
	if seq > t.top {
		t.setHighWater(seq-1, now)
		t.top = seq
		return
	}
	i := t.gapIn(seq, seq)
	if i < 0 {
		return
	}
	g := t.gaps[i]
	var rest []gap
	if g.first < seq {
		rest = append(rest, gap{g.first, seq - 1, g.since})
	}
	if seq < g.last {
		rest = append(rest, gap{seq + 1, g.last, g.since})
	}
	t.gaps = slices.Replace(t.gaps, i, i+1, rest...)
}

// has reports whether this batch has arrived. It reports false for batches up to floor, because they are not tracked.
func (t *tracker) has(seq uint64) bool {
	return seq > t.floor && seq <= t.top && t.gapIn(seq, seq) < 0
}

// gapIn returns the index of the first gap that overlaps the given range of batches, or -1.
func (t *tracker) gapIn(first, last uint64) int {
	return slices.IndexFunc(t.gaps, func(g gap) bool { return g.first <= last && first <= g.last })
}

// setHighWater records that the sender has used all numbers up to last.
func (t *tracker) setHighWater(last uint64, now time.Time) {
	if last > t.top {
		t.gaps = append(t.gaps, gap{t.top + 1, last, now})
		t.top = last
	}
}

// contiguous returns the highest number up to which no batch is missing.
func (t *tracker) contiguous() uint64 {
	if len(t.gaps) > 0 {
		return t.gaps[0].first - 1
	}
	return t.top
}

// missing returns the ranges of the missing batches.
func (t *tracker) missing() []proto.Range {
	ranges := make([]proto.Range, len(t.gaps))
	for i, g := range t.gaps {
		ranges[i] = proto.Range{First: g.first, Last: g.last}
	}
	return ranges
}

// count returns how many batches are missing.
func (t *tracker) count() (n uint64) {
	for _, g := range t.gaps {
		n += g.last - g.first + 1
	}
	return n
}

// tooManyLost reports whether so many batches are missing that a staleness barrier is cheaper than a repair.
func (t *tracker) tooManyLost() bool { return t.count() > maxMissing || len(t.gaps) > maxGaps }

// closeGaps abandons the missing batches and returns the number of gaps. The caller must raise the staleness barrier to
// cover them.
func (t *tracker) closeGaps() int {
	open := len(t.gaps)
	t.floor = t.top
	t.gaps = nil
	return open
}
