package vitals

import (
	"time"

	"klatch/internal/telemetry/metrics"
)

// Times is a sparse histogram, keyed by [metrics.Histogram] bucket index.
type Times map[int]uint64

func since(last, next metrics.Distribution) Times {
	times := Times{}
	for i, n := range next.Buckets {
		if i < len(last.Buckets) {
			n = increase(last.Buckets[i], n)
		}
		if n > 0 {
			times[i] = n
		}
	}
	return times
}

// Add merges other into t.
func (t Times) Add(other Times) {
	for bucket, n := range other {
		t[bucket] += n
	}
}

// Count returns the number of observations.
func (t Times) Count() (count uint64) {
	for _, n := range t {
		count += n
	}
	return count
}

// Quantile returns the q-quantile, for example the 99th percentile for 0.99.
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
