package tenants

import (
	"fmt"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
)

// Result is the outcome of [Options.Measure].
type Result struct {
	Cells []Cell `json:"cells"`

	Add    Spread  `json:"add_ms"`
	Remove Spread  `json:"remove_ms"`
	Before Spread  `json:"others_before_ms"` // requests of other tenants before the changes
	During Spread  `json:"others_during_ms"` // and during them
	Start  float64 `json:"start_ms"`         // until a new node serves all tenants

	Quiet Spread `json:"beside_quiet_ms"` // requests of a tenant while its neighbor is idle
	Noisy Spread `json:"beside_noisy_ms"` // and while it is over its rate limit
}

// Cell is the result for one number of tenants, handlers and threads.
type Cell struct {
	Tenants      int     `json:"tenants"`
	Handlers     int     `json:"handlers"`
	Threads      int     `json:"threads"`
	Rate         float64 `json:"rps"`
	P50          float64 `json:"p50_ms"`
	P99          float64 `json:"p99_ms"`
	Baseline     float64 `json:"baseline_rps"` // without tenants
	Cost         float64 `json:"cpu_us"`       // CPU time per request
	BaselineCost float64 `json:"baseline_cpu_us"`

	// Ratio is the throughput relative to the baseline in the same round, with its 95 % confidence interval.
	Ratio     float64 `json:"ratio"`
	RatioLow  float64 `json:"ratio_low"`
	RatioHigh float64 `json:"ratio_high"`
}

// Spread summarizes latencies, in ms.
type Spread struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

func spreadOf(r *loadgen.Recorder) Spread {
	s := r.Stats()
	return Spread{s.P50, s.P99, s.Max}
}

// Report implements [report.Result].
func (res Result) Report() *report.Report {
	r := &report.Report{Title: "Many tenants and request handlers"}
	grid := r.Table("Requests", 3, "requests/s", "p99 ms")
	loss := 0.0
	for _, c := range res.Cells {
		difference := 100 * (c.Ratio - 1)
		loss = max(loss, -difference)
		grid.Add("threads", c.Threads, "handlers", c.Handlers, "tenants", c.Tenants,
			"requests/s", c.Rate, "without tenants", c.Baseline, "difference %", difference,
			"± %", 100*max(c.RatioHigh-c.Ratio, c.Ratio-c.RatioLow),
			"p50 ms", c.P50, "p99 ms", c.P99, "CPU µs", c.Cost, "without tenants", c.BaselineCost)
		label := fmt.Sprintf("%d threads, %d handlers", c.Threads, c.Handlers)
		series := fmt.Sprint(c.Tenants, " tenants")
		r.Bars("Requests per second").Set("no tenants", label, c.Baseline).Set(series, label, c.Rate)
		r.Bars("CPU time per request, µs").Set("no tenants", label, c.BaselineCost).Set(series, label, c.Cost)
	}
	times := r.Table("Tenant changes and noisy neighbors", 1, "median ms", "p99 ms")
	add := func(what string, s Spread) {
		times.Add("operation", what, "median ms", s.P50, "p99 ms", s.P99, "max ms", s.Max)
	}
	add("adding a tenant on all three nodes", res.Add)
	add("removing a tenant on all three nodes", res.Remove)
	add("other tenants' requests during the changes", res.During)
	add("other tenants' requests before the changes", res.Before)
	add("requests with an idle neighbor", res.Quiet)
	add(fmt.Sprintf("requests with a neighbor at %d times its rate limit", noisyFactor), res.Noisy)
	r.Summary = fmt.Sprintf("Tenants reduce throughput by at most %.1f %%. "+
		"A new tenant reaches all nodes in %.1f ms (median).", loss, res.Add.P50)
	r.Notef("A new node serves all tenants %.0f ms after it starts.", res.Start)
	return r
}
