package prometheus

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"klatch/internal/telemetry/metrics"
)

// histogram is both a native and a classic histogram. A scraper that does not request native histograms gets the
// classic one.
type histogram struct {
	prometheus.Metric // supplies the descriptor and labels
	counted           metrics.Distribution
}

// Classic buckets double from 0.24 ms to 32 s. Each costs one series per label combination.
const firstClassic, lastClassic = 1.0 / 4096, 32

// Write implements prometheus.Metric.
func (h *histogram) Write(out *dto.Metric) error {
	if err := h.Metric.Write(out); err != nil {
		return err
	}
	out.Untyped = nil
	out.Histogram = &dto.Histogram{
		SampleCount: &h.counted.Count, SampleSum: new(h.counted.Sum.Seconds()),
		Schema: new(int32(metrics.Schema)), ZeroThreshold: new(metrics.Bound(0)), ZeroCount: &h.counted.Buckets[0],
	}
	native(out.Histogram, h.counted.Buckets[1:])
	classic(out.Histogram, h.counted.Buckets)
	return nil
}

// native adds the delta-encoded counts from the first to the last non-empty bucket.
func native(out *dto.Histogram, counts []uint64) {
	first, last := 0, len(counts)
	for first < last && counts[first] == 0 {
		first++
	}
	for last > first && counts[last-1] == 0 {
		last--
	}
	offset, length := int32(metrics.FirstIndex+first), uint32(last-first)
	if length == 0 {
		offset = 0 // an empty span marks the histogram as native
	}
	out.PositiveSpan = []*dto.BucketSpan{{Offset: &offset, Length: &length}}
	before := uint64(0)
	for _, n := range counts[first:last] {
		out.PositiveDelta = append(out.PositiveDelta, int64(n-before))
		before = n
	}
}

func classic(out *dto.Histogram, counts []uint64) {
	below, next := uint64(0), firstClassic
	for i, n := range counts {
		below += n
		if bound := metrics.Bound(i); bound == next {
			out.Bucket = append(out.Bucket, &dto.Bucket{UpperBound: &bound, CumulativeCount: new(below)})
			next *= 2
			if bound == lastClassic {
				return
			}
		}
	}
}
