package sessions

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
)

// result is the outcome of a run.
type result struct {
	loadgen.Failures
	Operations  map[string]loadgen.Times `json:"operations"`
	Waits       loadgen.Times            `json:"waitsBeyondWork,omitzero"` // see idleWaits
	Seconds     float64                  `json:"seconds"`
	PerSecond   float64                  `json:"operationsPerSecond"` // includes failed operations and think time
	Interrupted bool                     `json:"interrupted,omitempty"`
}

func (r *run) result(elapsed time.Duration, interrupted bool) result {
	seconds, all := max(elapsed.Seconds(), 1e-6), r.all.Stats() // JSON cannot represent infinity
	times := map[string]loadgen.Times{}
	for op, recorder := range r.byOperation {
		if t := recorder.Timeline(); t.Count > 0 {
			if r.situations {
				t.OverTime = nil // the table does not show it, and it would be most of the data
			}
			times[op] = t
		}
	}
	return result{
		Failures: all.Failures, Operations: times, Waits: r.waits.Stats().Times,
		Seconds: seconds, PerSecond: float64(all.Count+all.Errors) / seconds, Interrupted: interrupted,
	}
}

func (res result) failed() bool { return res.Errors > 0 || res.Interrupted }

// Report implements [report.Result]. Its text has the line format of the classic session load generators.
func (res result) Report() *report.Report {
	r := &report.Report{Title: "Sessions through a balancer", Failed: res.failed()}
	printf := func(format string, args ...any) { r.Text += fmt.Sprintf(format+"\n", args...) }
	if res.Interrupted {
		r.Summary = "Interrupted: "
		printf("interrupted: the results are partial")
	}
	r.Summary += fmt.Sprintf("%.0f operations per second over %.1f s, with %d errors.",
		res.PerSecond, res.Seconds, res.Errors)
	r.Notef("Operations per second include failed operations and think time; response times do not.")
	printf("ERRORS: %d", res.Errors)
	for _, kind := range slices.Sorted(maps.Keys(res.Kinds)) {
		printf("%s: %d", kind, res.Kinds[kind])
		r.Notef("%s: %d errors", kind, res.Kinds[kind])
	}
	for _, sample := range res.Samples {
		printf("  for example %s", sample)
		r.Notef("For example %s", sample)
	}
	times := r.Table("Response times", 1, "mean ms", "p50 ms", "p99 ms")
	for _, op := range operations {
		if t, ok := res.Operations[op]; ok {
			printf("%s count: %d mean: %.3f dev: %.3f p50: %.3f p99: %.3f max: %.3f",
				op, t.Count, t.Mean, t.Dev, t.P50, t.P99, t.Max)
			times.Add("operation", op).WithTimes(t)
			r.Lines("Response times, ms").Percentiles(op, t)
			r.Lines("Response times during the run, ms").Timeline(op, t)
		}
	}
	if t := res.Waits; t.Count > 0 {
		printf("WAIT beyond work count: %d mean: %.3f dev: %.3f p50: %.3f p90: %.3f p99: %.3f p99.9: %.3f max: %.3f",
			t.Count, t.Mean, t.Dev, t.P50, t.P90, t.P99, t.P999, t.Max)
		times.Add("operation", "WAIT beyond work").WithTimes(t)
	}
	printf("%.0f operations per second, including failed ones, over %.1f s (times in ms)",
		res.PerSecond, res.Seconds)
	return r
}

// table holds the results of a --situations benchmark, with one run per cluster configuration and session size.
type table struct {
	Runs    []situationRun `json:"situations"`
	Missing string         `json:"missing,omitempty"` // what was not measured, and how to measure it
}

type situationRun struct {
	Situation string `json:"situation"`
	sessionSize
	result
}

// Report implements [report.Result].
func (t table) Report() *report.Report {
	r := &report.Report{Title: "Session latency by cluster configuration", Failed: len(t.Runs) == 0}
	r.Notef("Session sizes are attributes x bytes per attribute.")
	times := r.Table("Response times, ms", 2, "CREATE mean", "REFRESH mean", "UPDATE mean", "DELETE mean")
	count, errors := 0, 0
	for _, run := range t.Runs {
		size := fmt.Sprintf("%dx%d", run.Attributes, run.Bytes)
		times.Add("situation", run.Situation, "session", size)
		for _, op := range operations {
			s := run.Operations[op]
			times.With(op+" mean", s.Mean, "dev", s.Dev, "p99", s.P99)
			count += s.Count
			if op == refresh || op == update {
				r.Bars("Mean time of "+op+", ms").Set(size, run.Situation, s.Mean)
				if run.sessionSize == typicalSize {
					r.Lines("Response times of "+op+", sessions of "+size+", ms").Percentiles(run.Situation, s)
				}
			}
		}
		times.With("errors", run.Errors)
		errors += run.Errors
		r.Failed = r.Failed || run.failed()
		for _, sample := range run.Samples {
			r.Notef("%s, %s: for example %s", run.Situation, size, sample)
		}
	}
	if t.Missing != "" {
		r.Notef("Not measured: %s", t.Missing)
	}
	r.Summary = fmt.Sprintf("%d operations in %d runs, with %d errors.", count, len(t.Runs), errors)
	return r
}
