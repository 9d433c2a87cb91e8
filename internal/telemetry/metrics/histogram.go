package metrics

import (
	"math"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// Schema is the resolution of all histograms, as in native histograms of Prometheus: each bucket is 2^(1/2^Schema) times as wide
	// as the one before it. So a percentile is at most 9 % off.
	Schema    = 3
	perDouble = 1 << Schema
	// lowest and highest are the bounds of the buckets, as powers of two in seconds: 8 µs and 17 minutes.
	lowest, highest = -17, 10
	buckets         = 1 + (highest-lowest)*perDouble
)

// fractions are the bounds of the buckets between a half and one.
var fractions = func() (all [perDouble]float64) {
	for i := range all {
		all[i] = math.Exp2(float64(i)/perDouble - 1)
	}
	return all
}()

// Histogram counts durations. The zero value is ready to use. All methods are safe for concurrent use, and need no lock.
type Histogram struct {
	sum    atomic.Int64 // nanoseconds
	counts [buckets]atomic.Uint64
}

// Observe counts a duration. It does nothing if h is nil.
func (h *Histogram) Observe(d time.Duration) { h.ObserveN(d, 1) }

// ObserveN counts a duration n times.
func (h *Histogram) ObserveN(d time.Duration, n uint64) {
	if h == nil {
		return
	}
	h.sum.Add(int64(d) * int64(n))
	h.counts[bucketOf(d.Seconds())].Add(n)
}

// bucketOf returns the first bucket whose bound is not below the value.
func bucketOf(seconds float64) int {
	fraction, exponent := math.Frexp(seconds)
	i := (exponent - 1 - lowest) * perDouble
	for _, bound := range fractions {
		if fraction <= bound {
			break
		}
		i++
	}
	return min(max(i, 0), buckets-1)
}

// Read returns what was counted so far.
func (h *Histogram) Read() Distribution {
	d := Distribution{Sum: time.Duration(h.sum.Load()), Buckets: make([]uint64, buckets)}
	for i := range h.counts {
		d.Buckets[i] = h.counts[i].Load()
		d.Count += d.Buckets[i]
	}
	return d
}

// Distribution is what a [Histogram] has counted. [Bound] returns the bounds of the buckets.
type Distribution struct {
	Count   uint64
	Sum     time.Duration
	Buckets []uint64 // the first one has all durations up to its bound
}

// Bound returns the upper bound of a bucket in seconds.
func Bound(bucket int) float64 {
	return math.Ldexp(fractions[bucket%perDouble], lowest+bucket/perDouble+1)
}

// FirstIndex is the index that native histograms of Prometheus give to the second bucket. The first one is their zero bucket.
const FirstIndex = lowest*perDouble + 1

// Since returns what was counted after an earlier reading of the same histogram.
func (d Distribution) Since(earlier Distribution) Distribution {
	d.Count, d.Sum, d.Buckets = d.Count-earlier.Count, d.Sum-earlier.Sum, slices.Clone(d.Buckets)
	for i, n := range earlier.Buckets {
		d.Buckets[i] -= n
	}
	return d
}

// With returns the sum of two distributions.
func (d Distribution) With(other Distribution) Distribution {
	if d.Buckets == nil {
		return other
	}
	d.Count, d.Sum, d.Buckets = d.Count+other.Count, d.Sum+other.Sum, slices.Clone(d.Buckets)
	for i, n := range other.Buckets {
		d.Buckets[i] += n
	}
	return d
}

// Quantile returns the duration that the share q of all durations did not exceed, such as 0.99. It returns 0 if nothing was counted.
func (d Distribution) Quantile(q float64) time.Duration {
	rank, below := uint64(math.Ceil(q*float64(d.Count))), uint64(0)
	for i, n := range d.Buckets {
		if below += n; n > 0 && below >= rank {
			return time.Duration(Bound(i) * float64(time.Second))
		}
	}
	return 0
}
