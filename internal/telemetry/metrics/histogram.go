package metrics

import (
	"math"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// perDouble is the number of buckets per power of two, which makes percentiles accurate to 9%.
	perDouble = 8
	// lowest and highest bound the bucket range, as powers of two in seconds: 8 µs and 17 minutes.
	lowest, highest = -17, 10
	buckets         = 1 + (highest-lowest)*perDouble
)

// fractions are the bucket bounds between 0.5 and 1.
var fractions = func() (all [perDouble]float64) {
	for i := range all {
		all[i] = math.Exp2(float64(i)/perDouble - 1)
	}
	return all
}()

// Histogram is a lock-free histogram of durations. The zero value is ready to use. It is safe for concurrent use.
type Histogram struct {
	sum    atomic.Int64 // nanoseconds
	counts [buckets]atomic.Uint64
}

// Observe records a duration. It does nothing if h is nil.
func (h *Histogram) Observe(d time.Duration) { h.ObserveN(d, 1) }

// ObserveN records a duration n times.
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

// Read returns a snapshot of the histogram.
func (h *Histogram) Read() Distribution {
	d := Distribution{Sum: time.Duration(h.sum.Load()), Buckets: make([]uint64, buckets)}
	for i := range h.counts {
		d.Buckets[i] = h.counts[i].Load()
		d.Count += d.Buckets[i]
	}
	return d
}

// Distribution is a snapshot of a [Histogram]. [Bound] returns the bucket bounds.
type Distribution struct {
	Count   uint64
	Sum     time.Duration
	Buckets []uint64 // the first also counts everything below its bound
}

// Bound returns the upper bound of a bucket in seconds.
func Bound(bucket int) float64 {
	return math.Ldexp(fractions[bucket%perDouble], lowest+bucket/perDouble+1)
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

// Quantile returns the q-quantile, for example the 99th percentile for 0.99. It returns 0 if d is empty.
func (d Distribution) Quantile(q float64) time.Duration {
	rank, below := uint64(math.Ceil(q*float64(d.Count))), uint64(0)
	for i, n := range d.Buckets {
		below += n
		if n > 0 && below >= rank {
			return time.Duration(Bound(i) * float64(time.Second))
		}
	}
	return 0
}
