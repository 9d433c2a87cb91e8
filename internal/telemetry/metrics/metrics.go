// Package metrics provides histograms and the interface through which a node reports its metrics. It does not import
// the Prometheus client, so a program without /metrics does not link it.
package metrics

// Metric describes one metric. It has one value for each combination of its labels.
type Metric struct {
	Name, Help string
	Labels     []string
}

// New returns a metric.
func New(name, help string, labels ...string) *Metric { return &Metric{name, help, labels} }

// Writer receives current metric values. labels are the values for Metric.Labels, in the same order.
type Writer interface {
	Counter(m *Metric, n float64, labels ...string)
	Gauge(m *Metric, n float64, labels ...string)
	Histogram(m *Metric, d Distribution, labels ...string)
}
