package loadgen

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Times summarizes latencies, in ms. Mean, deviation and maximum are exact; percentiles have three significant digits.
type Times struct {
	Count    int       `json:"count"`
	Mean     float64   `json:"mean_ms"`
	Dev      float64   `json:"dev_ms"`
	P50      float64   `json:"p50_ms"`
	P90      float64   `json:"p90_ms"`
	P99      float64   `json:"p99_ms"`
	P999     float64   `json:"p99_9_ms"`
	Max      float64   `json:"max_ms"`
	OverTime *Timeline `json:"overTime,omitempty"`
}

// Timeline has the percentiles of consecutive windows of a run. They are 0 for a window without requests.
type Timeline struct {
	Step float64   `json:"step_s"` // length of a window
	P50  []float64 `json:"p50_ms"`
	P99  []float64 `json:"p99_ms"`
}

// Failures summarizes the failed requests.
type Failures struct {
	Errors  int            `json:"errors"`
	Kinds   map[string]int `json:"errorKinds"`             // number of errors by [Error.Kind]
	Samples []string       `json:"errorSamples,omitempty"` // the first MaxSamples errors
}

// Stats is a snapshot of a [Recorder].
type Stats struct {
	Times // of the successful requests, without OverTime
	Failures
}

// MaxSamples is the number of error messages that a [Recorder] keeps.
const MaxSamples = 5

const (
	maxMicros  = int64(10 * time.Minute / time.Microsecond) // the histograms clamp longer latencies
	maxWindows = 64
)

// Recorder collects latencies and errors in bounded memory. The zero value is ready for use. It is safe for concurrent
// use.
type Recorder struct {
	Start time.Time // of the timeline; by default, when the first request ends

	mu    sync.Mutex
	stats Stats                   // without deviation and percentiles
	m2    float64                 // sum of squared deviations, by Welford's algorithm
	all   *hdrhistogram.Histogram // in µs; nil before the first request

	step    time.Duration
	windows []*hdrhistogram.Histogram // one per step since Start
}

// Add records a request that has just ended: its error if it failed, otherwise its latency.
func (r *Recorder) Add(latency time.Duration, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.stats
	if r.all == nil {
		s.Kinds = map[string]int{}
		r.all = hdrhistogram.New(1, maxMicros, 3)
		r.Start = cmp.Or(r.Start, time.Now())
		r.step = 100 * time.Millisecond
	}
	if err != nil {
		s.Errors++
		if s.Errors <= MaxSamples {
			s.Samples = append(s.Samples, err.Error())
		}
		if e, ok := errors.AsType[*Error](err); ok {
			s.Kinds[e.Kind]++
		}
		return
	}
	ms := float64(latency) / float64(time.Millisecond)
	s.Count++
	s.Max = max(s.Max, ms)
	delta := ms - s.Mean
	s.Mean += delta / float64(s.Count)
	r.m2 += delta * (ms - s.Mean)
	micros := min(max(latency.Microseconds(), 1), maxMicros) // in range, so RecordValue cannot fail
	_ = r.all.RecordValue(micros)
	_ = r.window().RecordValue(micros)
}

// window returns the current window. When the timeline is full, it merges adjacent windows and doubles the step.
func (r *Recorder) window() *hdrhistogram.Histogram {
	for time.Since(r.Start) >= r.step*time.Duration(len(r.windows)) {
		if len(r.windows) == maxWindows {
			for i := range maxWindows / 2 {
				r.windows[i] = r.windows[2*i]
				r.windows[i].Merge(r.windows[2*i+1])
			}
			r.windows, r.step = r.windows[:maxWindows/2], 2*r.step
		}
		r.windows = append(r.windows, hdrhistogram.New(1, maxMicros, 2))
	}
	return r.windows[len(r.windows)-1]
}

// Stats returns the statistics so far.
func (r *Recorder) Stats() Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.stats
	s.Kinds = maps.Clone(s.Kinds)
	if s.Count == 0 {
		return s
	}
	s.Dev = math.Sqrt(r.m2 / float64(max(s.Count-1, 1)))
	at := func(p float64) float64 { return min(percentile(r.all, p), s.Max) } // the histogram rounds up
	s.P50, s.P90, s.P99, s.P999 = at(50), at(90), at(99), at(99.9)
	return s
}

// Timeline returns the latencies so far, including OverTime.
func (r *Recorder) Timeline() Times {
	times := r.Stats().Times
	r.mu.Lock()
	defer r.mu.Unlock()
	t := &Timeline{Step: r.step.Seconds()}
	for _, w := range r.windows {
		t.P50, t.P99 = append(t.P50, percentile(w, 50)), append(t.P99, percentile(w, 99))
	}
	times.OverTime = t
	return times
}

func percentile(h *hdrhistogram.Histogram, p float64) float64 {
	return float64(h.ValueAtQuantile(p)) / 1000
}
