package prometheus

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"klatch/internal/telemetry/metrics"
)

// histogram is a native and a classic histogram in one metric. A server that does not ask for native histograms gets the classic one.
type histogram struct {
	prometheus.Metric // has the description and the labels
	counted           metrics.Distribution
}

// The classic histogram has a bucket for each doubling from 0.24 ms to 32 s. Each of them is a series for each combination of labels.
const firstClassic, lastClassic = 1.0 / 4096, 32

// Write implements prometheus.Metric.
func (h *histogram) Write(out *dto.Metric) error {
	if err := h.Metric.Write(out); err != nil {
		return err
	}
	sum, schema, zero := h.counted.Sum.Seconds(), int32(metrics.Schema), metrics.Bound(0)
	out.Untyped, out.Histogram = nil, &dto.Histogram{
		SampleCount: &h.counted.Count, SampleSum: &sum,
		Schema: &schema, ZeroThreshold: &zero, ZeroCount: &h.counted.Buckets[0],
	}
	native(out.Histogram, h.counted.Buckets[1:])
	classic(out.Histogram, h.counted.Buckets)
	return nil
}

// native adds the buckets from the first to the last that are not empty. Each count is encoded as its difference to the one before it.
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
		offset = 0 // such a span tells the server that the histogram is native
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
			total := below
			out.Bucket = append(out.Bucket, &dto.Bucket{UpperBound: &bound, CumulativeCount: &total})
			if next *= 2; bound == lastClassic {
				return
			}
		}
	}
}
