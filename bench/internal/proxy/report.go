package proxy

import (
	"fmt"
	"math"
	"strings"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
)

// The experiments.
const (
	requestsExperiment    = "requests"
	propagationExperiment = "propagation"
	loadExperiment        = "load"
)

// The routes to a document.
const (
	viaOrigin      = "origin"
	viaClientCache = "client cache"
	viaSingle      = "single proxy"
	viaCluster     = "gossiping proxies"
	// viaMember is one proxy of the cluster, while the other two only purge ten documents per second. It isolates the
	// cost of gossip: three proxies that all serve clients would compete for the CPUs of one machine.
	viaMember = "one gossiping proxy"
)

// The ratios in the thesis. Over 30 requests, its gossiping proxies took 0.121 s per request and its single proxy
// 0.071 s; under load, 4.65 ms and 2.70 ms. The gossiping proxies served 219 requests per second, the single proxy 576,
// and the origin 560.
const (
	thesisRequests      = 30
	thesisLatency       = "1.70"
	thesisLoadLatency   = "1.72"
	thesisSingleRate    = "1.03"
	thesisGossipingRate = "0.39"
)

// Result is the outcome of [Options.Measure].
type Result struct {
	Rows []Row `json:"rows"`
}

// Row is the outcome of one experiment on one route.
type Row struct {
	Experiment string `json:"experiment"`
	Route      string `json:"way"`
	Size       int    `json:"size"`   // number of requests, devices or concurrent clients
	Errors     int    `json:"errors"` // failed requests, and stale reads after an event
	loadgen.Times
	PerSecond float64 `json:"requestsPerSecond,omitempty"`
}

// sibling returns the row for another route with the same experiment and size, or a zero Row.
func (res Result) sibling(of Row, route string) Row {
	for _, row := range res.Rows {
		if row.Experiment == of.Experiment && row.Size == of.Size && row.Route == route {
			return row
		}
	}
	return Row{}
}

// Report implements [report.Result].
func (res Result) Report() *report.Report {
	r := &report.Report{Title: "Gossiping caching proxies", Failed: len(res.Rows) == 0}
	r.Notef("Size is the number of requests, devices or concurrent clients.")
	times := r.Table("Response times", 3, "mean ms", "p50 ms", "p99 ms")
	ratios := r.Table("Ratios, compared with the thesis", 3, "klatch")
	var overheads []string
	for _, row := range res.Rows {
		r.Failed = r.Failed || row.Errors > 0
		var rate any = "" // measured only under load
		thesis := ""
		if row.Experiment == loadExperiment {
			rate, thesis = row.PerSecond, thesisLoadLatency
			r.Bars("Requests per second by number of clients").Set(row.Route, fmt.Sprint(row.Size), row.PerSecond)
			r.Lines(fmt.Sprintf("Response times with %d clients, ms", row.Size)).Percentiles(row.Route, row.Times)
		} else if row.Experiment == requestsExperiment && row.Size == thesisRequests {
			thesis = thesisLatency
		}
		times.Add("experiment", row.Experiment, "size", row.Size, "route", row.Route).WithTimes(row.Times)
		times.With("requests/s", rate, "errors", row.Errors)

		single, origin := res.sibling(row, viaSingle), res.sibling(row, viaOrigin)
		if single.Count == 0 || row.Count == 0 || row.Route != viaMember && row.Route != viaCluster {
			continue
		}
		add := func(what string, mean, median float64, thesis string) {
			ratios.Add("experiment", row.Experiment, "size", row.Size, "ratio", what,
				"klatch", mean, "ratio of medians", median, "thesis", thesis)
		}
		add("latency, "+row.Route+" / single proxy", row.Mean/single.Mean, row.P50/max(single.P50, 1e-3), thesis)
		if row.Route == viaMember {
			overheads = append(overheads, fmt.Sprintf("%.2f (%d clients)", row.Mean/single.Mean, row.Size))
		} else if base := origin.PerSecond; base > 0 {
			add("throughput, single proxy / origin", single.PerSecond/base, math.NaN(), thesisSingleRate)
			add("throughput, gossiping proxies / origin", row.PerSecond/base, math.NaN(), thesisGossipingRate)
		}
	}
	r.Summary = "Latency of a gossiping proxy relative to a standalone one: " + strings.Join(overheads, ", ") + "."
	if overheads == nil {
		r.Summary = fmt.Sprintf("%d measurements; the load experiment did not run.", len(res.Rows))
	}
	return r
}
