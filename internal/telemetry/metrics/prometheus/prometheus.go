// Package prometheus serves metrics in the Prometheus exposition format.
package prometheus

import (
	"net/http"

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

var _ metrics.Writer = writer(nil)

func description(m *metrics.Metric) *prometheus.Desc {
	return prometheus.NewDesc(m.Name, m.Help, m.Labels, nil)
}

// Counter implements metrics.Writer.
func (out writer) Counter(m *metrics.Metric, n float64, labels ...string) {
	out <- prometheus.MustNewConstMetric(description(m), prometheus.CounterValue, n, labels...)
}

// Gauge implements metrics.Writer.
func (out writer) Gauge(m *metrics.Metric, n float64, labels ...string) {
	out <- prometheus.MustNewConstMetric(description(m), prometheus.GaugeValue, n, labels...)
}

// Histogram implements metrics.Writer.
func (out writer) Histogram(m *metrics.Metric, d metrics.Distribution, labels ...string) {
	constant := prometheus.MustNewConstMetric(description(m), prometheus.UntypedValue, 0, labels...)
	out <- &histogram{constant, d}
}
