// Package metrics measures, and defines how a node reports what it has measured. It does not import the Prometheus library. So a Go
// program without /metrics does not contain that library.
package metrics

// Metric describes one metric. It has one value for each combination of its labels.
type Metric struct {
	Name, Help string
	Labels     []string
}

// New returns a metric.
func New(name, help string, labels ...string) *Metric { return &Metric{name, help, labels} }

// Writer receives the current values of metrics. labels are the values for the names in Metric.Labels, in the same order.
type Writer interface {
	Counter(m *Metric, n float64, labels ...string)
	Gauge(m *Metric, n float64, labels ...string)
	Histogram(m *Metric, d Distribution, labels ...string)
}
