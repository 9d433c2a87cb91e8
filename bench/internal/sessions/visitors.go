package sessions

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"klatch/bench/internal/report"
	"klatch/internal/clock"
	"klatch/internal/loadgen"
	"klatch/proto"
)

// visitor is a browser with one tab.
type visitor struct {
	tab
	home string    // URL of the node that created its session
	due  time.Time // when its think time ends
}

// visitorsResult is the outcome of --visitors. Only Failures includes the requests before and after the measurement.
type visitorsResult struct {
	loadgen.Failures
	All        loadgen.Times            `json:"all"`
	Operations map[string]loadgen.Times `json:"operations"`
	Seconds    float64                  `json:"seconds"`
	PerSecond  float64                  `json:"operationsPerSecond"`
	// StoreReads has the records read per request, by kind. It is nil without --metrics.
	StoreReads map[string]float64 `json:"storeReadsPerRequest,omitzero"`
}

// measureVisitors runs the workload of --visitors. It counts failed operations instead of failing.
func (o options) measureVisitors(runner *loadgen.Runner, res *visitorsResult) {
	r, nodes := newRun(runner, o), urls(o.base)
	think := time.Duration(o.thinkMs) * time.Millisecond
	visitors := make([]visitor, o.visitors)
	each := func(do func(v *visitor, n int)) {
		r.Run(loadgen.Workload{Clients: o.parents, Total: len(visitors), Do: func(_, n int) { do(&visitors[n], n) }})
	}
	defer func() { res.Failures = r.all.Stats().Failures }()
	each(func(v *visitor, n int) {
		v.jar = &jar{}
		v.home = nodes[n%len(nodes)]
		r.timed("visitor", v.home, create, &v.tab)
	})

	// All visitors think equally long, so the first in the queue is the next one due.
	queue, start := make(chan *visitor, len(visitors)), time.Now()
	for i := range visitors {
		visitors[i].due = start.Add(think / time.Duration(len(visitors)) * time.Duration(i))
		queue <- &visitors[i]
	}
	var measured loadgen.Recorder
	browse := func(requests int) time.Duration {
		return r.Run(loadgen.Workload{Clients: min(o.parents, len(visitors)), Total: requests, Do: func(int, int) {
			v := <-queue
			defer func() { v.due = time.Now().Add(think); queue <- v }()
			if clock.Sleep(r.Context, time.Until(v.due)) != nil {
				return
			}
			node, began := v.home, time.Now()
			if !o.sticky {
				node = nodes[rand.N(len(nodes))]
			}
			if _, ok := r.timed("visitor", node, r.pick(), &v.tab); ok {
				measured.Add(time.Since(began), nil)
			}
		}})
	}
	if warmUp := o.operations / 2; warmUp > 0 {
		browse(warmUp * len(visitors))
	}

	measured = loadgen.Recorder{}
	r.byOperation = newRecorders()
	requests, before := o.operations*len(visitors), r.storeReads()
	res.Seconds = max(browse(requests).Seconds(), 1e-6) // JSON cannot represent infinity
	res.StoreReads = r.storeReads()
	for kind, count := range res.StoreReads {
		res.StoreReads[kind] = (count - before[kind]) / float64(requests)
	}
	res.All = measured.Stats().Times
	res.PerSecond = float64(requests) / res.Seconds
	res.Operations = map[string]loadgen.Times{
		refresh: r.byOperation[refresh].Stats().Times, update: r.byOperation[update].Stats().Times,
	}
	each(func(v *visitor, _ int) { r.timed("visitor", v.home, remove, &v.tab) })
}

var readSeries = regexp.MustCompile(
	`^klatch_store_operations_total\{kind="(\w+)",.*verb="(?:get|get_many|list)".*\} (\S+)$`)

// storeReads returns the number of records that the nodes have read so far, by kind, or nil without --metrics.
func (r *run) storeReads() map[string]float64 {
	if r.metrics == "" {
		return nil
	}
	reads := map[string]float64{}
	for _, node := range urls(r.metrics) {
		if err := r.addStoreReads(reads, node+"/metrics"); err != nil {
			r.Check(fmt.Errorf("--metrics: %w", err))
		}
	}
	return reads
}

func (r *run) addStoreReads(reads map[string]float64, url string) error {
	ctx, cancel := context.WithTimeout(r.Context, requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := r.Client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	lines, found := bufio.NewScanner(response.Body), false
	for lines.Scan() {
		if series := readSeries.FindStringSubmatch(lines.Text()); series != nil {
			count, err := strconv.ParseFloat(series[2], 64)
			if err != nil {
				return err
			}
			reads[series[1]], found = reads[series[1]]+count, true
		}
	}
	if lines.Err() == nil && !found { // a node reads the store when it starts
		return fmt.Errorf("%s (%s) reports no store reads: use the admin address of a node", url, response.Status)
	}
	return lines.Err()
}

// Report implements [report.Result].
func (res visitorsResult) Report() *report.Report {
	r := &report.Report{Title: "Many visitors", Failed: res.Errors > 0 || res.All.Count == 0}
	r.Summary = fmt.Sprintf("%.0f requests per second over %.1f s, with %d errors.",
		res.PerSecond, res.Seconds, res.Errors)
	times := r.Table("Response times", 1, "mean ms", "p50 ms", "p99 ms")
	times.Add("operation", "all").WithTimes(res.All)
	total := 0.0
	for _, kind := range slices.Sorted(maps.Keys(res.StoreReads)) {
		total += res.StoreReads[kind]
	}
	// -o csv prints only this table. The nodes do not count reads by operation.
	withReads := func(perRequest any) {
		if res.StoreReads != nil {
			times.With("store reads per request", perRequest)
		}
	}
	withReads(total)
	for _, op := range []string{refresh, update} {
		times.Add("operation", op).WithTimes(res.Operations[op])
		withReads("")
		r.Lines("Response times, ms").Percentiles(op, res.Operations[op])
	}
	for _, sample := range res.Samples {
		r.Notef("For example %s", sample)
	}
	if res.StoreReads == nil {
		return r
	}
	reads := r.Table("Store reads", 1, "per request")
	add := func(kind string, perRequest float64) {
		reads.Add("record kind", kind, "per request", perRequest, "per second", perRequest*res.PerSecond)
	}
	for _, kind := range slices.Sorted(maps.Keys(res.StoreReads)) {
		if res.StoreReads[kind] > 0 {
			add(kind, res.StoreReads[kind])
		}
	}
	add("all", total)
	r.Notef("Reads of kinds other than %s are background work, such as liveness checks. Their rate does not depend "+
		"on the load.", proto.KindSession)
	return r
}

// urls splits a comma-separated list of base URLs.
func urls(list string) []string {
	all := strings.Split(list, ",")
	for i := range all {
		all[i] = strings.TrimSuffix(all[i], "/")
	}
	return all
}
