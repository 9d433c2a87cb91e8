package metrics

import (
	"math"
	"testing"
	"time"
)

func TestBucketOfMatchesBounds(t *testing.T) {
	for d := time.Duration(1); d < 40*time.Minute; d = d*11/10 + 1 {
		i := bucketOf(d.Seconds())
		if i > 0 && d.Seconds() <= Bound(i-1) || i < buckets-1 && d.Seconds() > Bound(i) {
			t.Errorf("bucketOf(%v) has the bound %v, want the first bucket that fits", d, Bound(i))
		}
	}
	for i := range buckets {
		if got := bucketOf(Bound(i)); got != i {
			t.Errorf("bucketOf(Bound(%d)) = %d, want %d", i, got, i)
		}
		if i%perDouble == 0 && Bound(i) != math.Ldexp(1, lowest+i/perDouble) {
			t.Errorf("Bound(%d) = %v, want a power of two", i, Bound(i))
		}
	}
}

func TestQuantiles(t *testing.T) {
	var h Histogram
	for ms := range 100 {
		h.Observe(time.Duration(ms+1) * time.Millisecond)
	}
	before := h.Read()
	h.Observe(time.Minute)
	for q, want := range map[float64]time.Duration{0.5: 50 * time.Millisecond, 0.99: 99 * time.Millisecond} {
		if got := before.Quantile(q); got < want || got > want*110/100 {
			t.Errorf("Quantile(%v) = %v, want %v", q, got, want)
		}
	}
	if after := h.Read(); after.Count != before.Count+1 || after.Sum != before.Sum+time.Minute ||
		after.Quantile(1) < time.Minute {
		t.Errorf("Read() = %d observations totaling %v, want one more, of a minute", after.Count, after.Sum)
	}
	if (Distribution{}).Quantile(0.5) != 0 {
		t.Error("Quantile(0.5) of an empty distribution is nonzero, want 0")
	}
}

func BenchmarkObserve(b *testing.B) {
	var h Histogram
	b.ReportAllocs()
	for b.Loop() {
		h.Observe(123 * time.Microsecond)
	}
}
