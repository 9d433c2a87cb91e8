// Package metrics provides histograms and the interface through which a node reports its metrics. It does not import
// the Prometheus client, so a program without /metrics does not link it.
package metrics

import "time"

// Writer receives the current values of metrics. labels are pairs of a label's name and its value. All values of one
// metric must have the same help and the same label names.
type Writer interface {
	Counter(name, help string, n uint64, labels ...string)
	// Counters writes a counter with one more label, and one value for each key of counts.
	Counters(name, help, label string, counts Counts, labels ...string)
	// Seconds writes a counter of time.
	Seconds(name, help string, d time.Duration)
	Gauge(name, help string, n float64, labels ...string)
	Histogram(name, help string, d Distribution, labels ...string)
}

// Counts holds the values of a counter, by the value of one label.
type Counts = map[string]uint64
