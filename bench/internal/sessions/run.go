package sessions

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/term"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
)

// Main parses the command line and runs the benchmark through [report.Run], whose results it returns. If ctx is
// canceled, it reports the results so far.
func Main(ctx context.Context, version string, args []string, stdout, stderr io.Writer) (failed bool, err error) {
	o, err := parseOptions(args, stdout)
	if errors.Is(err, flag.ErrHelp) {
		return false, nil
	}
	if err != nil {
		return true, fmt.Errorf("%w (see -h)", err)
	}
	o.output.Version = version
	o.stderr = stderr
	o.trace = log.New(stdout, "", 0)
	if o.output.Format != "text" {
		o.trace.SetOutput(stderr) // keep the JSON or CSV clean
	}
	if o.situations {
		return report.Run(o.output, stdout, func() (table, error) { return measureSituations(ctx, o, demoCluster) })
	}
	if o.visitors > 0 {
		measure := func() (visitorsResult, error) { return loadgen.Run(ctx, nil, o.measureVisitors) }
		return report.Run(o.output, stdout, measure)
	}
	return report.Run(o.output, stdout, func() (result, error) { return loadgen.Run(ctx, nil, o.measure) })
}

// run is one execution of the workload.
type run struct {
	*loadgen.Runner
	options
	all, waits  loadgen.Recorder
	byOperation map[string]*loadgen.Recorder
}

func newRun(runner *loadgen.Runner, o options) *run {
	return &run{Runner: runner, options: o, byOperation: newRecorders()}
}

func newRecorders() map[string]*loadgen.Recorder {
	byOperation := map[string]*loadgen.Recorder{}
	for _, op := range operations {
		byOperation[op] = &loadgen.Recorder{Start: time.Now()}
	}
	return byOperation
}

// measure runs the workload. It counts failed operations instead of failing.
func (o options) measure(runner *loadgen.Runner, res *result) {
	r := newRun(runner, o)
	progress := loadgen.Workload{Period: 250 * time.Millisecond, Do: func(int, int) {
		s := r.all.Stats()
		fmt.Fprintf(o.stderr, "\r%d of %.0f operations, %d errors ", s.Count+s.Errors, o.total(), s.Errors)
	}}
	if file, ok := o.stderr.(*os.File); ok && term.IsTerminal(int(file.Fd())) && !o.debug {
		progress.Clients = 1
		defer fmt.Fprint(file, "\r\033[K")
	}
	progress.While(r.Context, func() {
		elapsed := loadgen.Workload{Clients: o.parents, Requests: o.iterations, Do: r.session}.Run(r.Context)
		*res = r.result(elapsed, r.Context.Err() != nil)
	})
}

// session creates a session, lets the parent's children use it, and deletes it.
func (r *run) session(parent, _ int) {
	name := fmt.Sprint("parent-", parent+1)
	first := &tab{jar: &jar{}}
	if _, ok := r.timed(name, r.base, create, first); ok && r.operations > 0 {
		tabs := make([]tab, r.children)
		for i := range tabs {
			tabs[i] = tab{jar: first.jar, index: i}
		}
		timings := make([][]timing, r.children)
		children := loadgen.Workload{Clients: r.children, Requests: r.operations}
		children.Pause = time.Duration(r.thinkMs) * time.Millisecond
		children.Do = func(child, _ int) {
			thread := fmt.Sprintf("%s|child-%d", name, parent*r.children+child+1)
			got, ok := r.timed(thread, r.base, r.pick(), &tabs[child])
			if ok && got.Arrived > 0 && r.children > 1 {
				timings[child] = append(timings[child], got.timing)
			}
		}
		children.Run(r.Context)
		for _, wait := range idleWaits(slices.Concat(timings...)) {
			r.waits.Add(wait, nil)
		}
	}
	if cookies, _ := first.get(); cookies != "" { // even a failed CREATE may have created a session
		r.timed(name, r.base, remove, first)
	}
}

// pick chooses between a read and an update.
func (r *run) pick() string {
	if rand.N(100) < r.updatePercent {
		return update
	}
	return refresh
}

// timed performs and records an operation, and reports whether it succeeded.
func (r *run) timed(thread, base, op string, t *tab) (reply, bool) {
	start := time.Now()
	got, err := r.perform(base, op, t)
	latency := time.Since(start)
	if err != nil && r.Context.Err() != nil {
		return got, false // an interruption is not an error
	}
	if err != nil {
		t.value = "" // a failed update may have been applied, and a lost one counts once
	}
	r.record(op, latency, err)
	if r.debug {
		var outcome any = got.Node + ":" + got.Session
		if err != nil {
			outcome = err
		}
		r.trace.Printf("%s (%s): %s res=%s time=%d",
			start.Format("15:04:05.000"), thread, op, outcome, latency.Milliseconds())
	}
	return got, err == nil
}

func (r *run) record(op string, latency time.Duration, err error) {
	r.byOperation[op].Add(latency, err)
	if err != nil {
		err = fmt.Errorf("%s %w", op, err)
	}
	r.all.Add(latency, err)
}
