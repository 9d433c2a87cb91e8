// Package prometheus serves metrics in the Prometheus exposition format.
package prometheus

import (
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"klatch/internal/telemetry/metrics"
)

// Handler returns the /metrics handler. Each scrape calls read to collect the node's metrics, and adds the Go runtime
// and process metrics.
func Handler(read func(metrics.Writer)) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), collector(read))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// collector adapts a node's read function to prometheus.Collector.
type collector func(metrics.Writer)

// Describe implements prometheus.Collector. It sends nothing, because the label sets change at run time.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (read collector) Collect(out chan<- prometheus.Metric) { read(writer(out)) }

// writer adapts a Prometheus channel to metrics.Writer.
type writer chan<- prometheus.Metric

// describe returns a metric's descriptor and label values. pairs are the names and values of its labels.
func describe(name, help string, pairs []string) (*prometheus.Desc, []string) {
	var names, values []string
	for pair := range slices.Chunk(pairs, 2) {
		names, values = append(names, pair[0]), append(values, pair[1])
	}
	return prometheus.NewDesc(name, help, names, nil), values
}

// constant returns one value of a metric.
func constant(name, help string, kind prometheus.ValueType, n float64, pairs []string) prometheus.Metric {
	desc, values := describe(name, help, pairs)
	return prometheus.MustNewConstMetric(desc, kind, n, values...)
}

// Counter implements metrics.Writer.
func (out writer) Counter(name, help string, n uint64, labels ...string) {
	out <- constant(name, help, prometheus.CounterValue, float64(n), labels)
}

// Counters implements metrics.Writer.
func (out writer) Counters(name, help, label string, counts metrics.Counts, labels ...string) {
	for value, n := range counts {
		out.Counter(name, help, n, append([]string{label, value}, labels...)...)
	}
}

// Seconds implements metrics.Writer.
func (out writer) Seconds(name, help string, d time.Duration) {
	out <- constant(name, help, prometheus.CounterValue, d.Seconds(), nil)
}

// Gauge implements metrics.Writer.
func (out writer) Gauge(name, help string, n float64, labels ...string) {
	out <- constant(name, help, prometheus.GaugeValue, n, labels)
}

// Exported buckets double from 0.24 ms to 32 s. Each costs one series per label combination.
const firstBound, lastBound = 1.0 / 4096, 32

// Histogram implements metrics.Writer.
func (out writer) Histogram(name, help string, d metrics.Distribution, labels ...string) {
	buckets := map[float64]uint64{}
	below, next := uint64(0), firstBound
	for i, n := range d.Buckets {
		below += n
		if metrics.Bound(i) == next && next <= lastBound {
			buckets[next] = below
			next *= 2
		}
	}
	desc, values := describe(name, help, labels)
	out <- prometheus.MustNewConstHistogram(desc, d.Count, d.Sum.Seconds(), buckets, values...)
}
