package cache

import (
	"fmt"
	"strings"

	"klatch/bench/internal/report"
	"klatch/bench/launch"
	"klatch/internal/loadgen"
)

// Result is the outcome of [Options.Measure].
type Result struct {
	Seed       uint64   `json:"seed"`
	LoadCores  int      `json:"loadCores"` // CPUs of the load generator and the origin
	CacheCores int      `json:"cacheCores"`
	Rows       []Row    `json:"rows"`
	Missing    []string `json:"missing,omitempty"` // caches that are not installed
}

// Row is the outcome of one phase, for one workload and one cache.
type Row struct {
	Cache    string `json:"cache"`
	Workload string `json:"workload"`
	Phase    string `json:"phase"`

	Seconds  float64 `json:"seconds"`
	Requests int64   `json:"requests"`
	Bytes    int64   `json:"bytes"` // of all response bodies
	Errors   int     `json:"errors"`
	Sample   string  `json:"errorSample,omitempty"`
	loadgen.Times

	DocumentHits float64 `json:"documentHits"` // share of the requests that did not reach the origin
	ByteHits     float64 `json:"byteHits"`     // share of the bytes that did not come from the origin

	launch.Usage         // of the cache: CPU time during the phase, memory and disk at its end
	LoadCPU      float64 `json:"loadCpuSeconds"` // of the load generator and the origin
}

// rate returns n per second of the phase.
func (r Row) rate(n float64) float64 { return n / max(r.Seconds, 1e-6) }

func (r Row) throughput() float64 { return r.rate(float64(r.Requests)) }

// Report implements [report.Result].
func (res Result) Report() *report.Report {
	r := &report.Report{Title: "klatch and other HTTP caches", Summary: res.summary(), Failed: len(res.Rows) == 0}
	phases := r.Table("All phases", 3, "requests/s", "p99 ms", "hits %")
	for _, row := range res.Rows {
		phases.Add("workload", row.Workload, "phase", row.Phase, "cache", row.Cache,
			"requests/s", row.throughput(), "MiB/s", row.rate(float64(row.Bytes)/mib),
			"p50 ms", row.P50, "p99 ms", row.P99, "hits %", 100*row.DocumentHits, "byte hits %", 100*row.ByteHits,
			"errors", row.Errors, "CPU µs/request", 1e6*row.CPU/float64(max(row.Requests, 1)),
			"busy %", 100*row.rate(row.CPU)/float64(res.CacheCores),
			"generator busy %", 100*row.rate(row.LoadCPU)/float64(res.LoadCores),
			"memory MiB", row.Memory/mib, "disk MiB", row.Disk/mib)
		if row.Errors > 0 {
			r.Failed = true
			r.Notef("%s, %s, %s: for example %s", row.Workload, row.Phase, row.Cache, row.Sample)
		}
		switch title := "Response times of " + row.Workload; row.Phase {
		case steady:
			r.Bars("Requests per second, steady load").Set(row.Cache, row.Workload, row.throughput())
			r.Lines(title+", steady load, ms").Percentiles(row.Cache, row.Times)
		case rising:
			r.Lines(title+", rising load, ms").Timeline(row.Cache, row.Times)
		}
	}
	for _, name := range res.Missing {
		r.Notef("Not measured: %s", name)
	}
	r.Notef("The cache runs on %d CPUs, and the load generator and origin on %d others. %s is the origin alone.",
		res.CacheCores, res.LoadCores, noCache)
	r.Notef("A load generator that is nearly 100 %% busy limits the throughput. Compare CPU time per request instead.")
	r.Notef("nginx enforces its size limit only every ten seconds, which inflates its disk usage and its hit ratio.")
	r.Notef("Memory and disk usage are measured at the end of each phase. The seed is %d.", res.Seed)
	return r
}

// summary compares klatch with the fastest other cache under steady load.
func (res Result) summary() string {
	var ratios []string
	for _, own := range res.Rows {
		var best Row
		for _, row := range res.Rows {
			rival := row.Cache != noCache && row.Cache != own.Cache && row.Errors == 0
			if rival && row.Phase == steady && row.Workload == own.Workload && row.throughput() > best.throughput() {
				best = row
			}
		}
		if own.Cache == "klatch" && own.Phase == steady && best.Requests > 0 {
			ratio := own.throughput() / best.throughput()
			ratios = append(ratios, fmt.Sprintf("%.2f for %s (%s)", ratio, own.Workload, best.Cache))
		}
	}
	if ratios == nil {
		return fmt.Sprintf("Measured %d phases; there is no other cache to compare with.", len(res.Rows))
	}
	return "Throughput of klatch relative to the fastest other cache: " + strings.Join(ratios, ", ") + "."
}
