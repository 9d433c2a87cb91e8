package vitals

import (
	"time"

	"klatch/internal/telemetry/metrics"
)

// Times counts durations by the number of their bucket in a [metrics.Histogram].
type Times map[int]uint64

func since(last, next metrics.Distribution) Times {
	times := Times{}
	for i, n := range next.Buckets {
		if i < len(last.Buckets) {
			n = more(last.Buckets[i], n)
		}
		if n > 0 {
			times[i] = n
		}
	}
	return times
}

// Add adds the counts of other times.
func (t Times) Add(other Times) {
	for bucket, n := range other {
		t[bucket] += n
	}
}

// Count returns how many durations there are.
func (t Times) Count() (count uint64) {
	for _, n := range t {
		count += n
	}
	return count
}

// Quantile returns the duration that the share q of all durations did not exceed, such as 0.99.
func (t Times) Quantile(q float64) time.Duration {
	all := metrics.Distribution{}
	for bucket, n := range t {
		for len(all.Buckets) <= bucket {
			all.Buckets = append(all.Buckets, 0)
		}
		all.Buckets[bucket] = n
		all.Count += n
	}
	return all.Quantile(q)
}
