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

	"klatch/internal/bench"
	"klatch/internal/bench/report"
)

// Exit statuses of Main.
const (
	exitOK = iota
	exitFailed
	exitUsage
)

// Main runs the benchmark and returns its exit status: 0 on success, 1 if there were errors or ctx was canceled, and 2
// for an invalid command line. If ctx is canceled, it reports the results so far.
func Main(ctx context.Context, version string, args []string, stdout, stderr io.Writer) int {
	o, err := parseOptions(args, stdout)
	if errors.Is(err, flag.ErrHelp) {
		return exitOK
	}
	if err != nil {
		fmt.Fprintf(stderr, "klatch bench sessions: %v (see -h)\n", err)
		return exitUsage
	}
	o.output.Version = version
	var failed bool
	if o.situations {
		failed, err = report.Run(o.output, stdout, func() (table, error) {
			return measureSituations(ctx, o, demoCluster, stdout, stderr)
		})
	} else {
		failed, err = report.Run(o.output, stdout, func() (result, error) {
			return measure(ctx, o, stdout, stderr), nil
		})
	}
	if err != nil {
		fmt.Fprintln(stderr, "klatch bench sessions:", err)
	}
	switch {
	case errors.Is(err, bench.ErrOptions):
		return exitUsage
	case err != nil || failed:
		return exitFailed
	}
	return exitOK
}

// run is one execution of the workload.
type run struct {
	options
	client      *bench.Client
	all, waits  *bench.Recorder
	byOperation map[string]*bench.Recorder
	trace       *log.Logger // for -d
}

func newRun(o options, trace io.Writer) *run {
	r := &run{
		options: o, client: bench.NewClient(), trace: log.New(trace, "", 0),
		all: bench.NewRecorder(), waits: bench.NewRecorder(), byOperation: map[string]*bench.Recorder{},
	}
	for _, op := range operations {
		r.byOperation[op] = bench.NewRecorder()
	}
	return r
}

func measure(ctx context.Context, o options, stdout, stderr io.Writer) result {
	if o.output.Format != "text" {
		stdout = stderr // keep the JSON or CSV clean
	}
	r := newRun(o, stdout)
	defer r.client.CloseIdleConnections()
	progress := bench.Workload{Period: 250 * time.Millisecond, Do: func(context.Context, int, int) error {
		s := r.all.Stats()
		fmt.Fprintf(stderr, "\r%d of %.0f operations, %d errors ", s.Count+s.Errors, o.total(), s.Errors)
		return nil
	}}
	if file, ok := stderr.(*os.File); ok && term.IsTerminal(int(file.Fd())) && !o.debug {
		progress.Clients = 1
		defer fmt.Fprint(stderr, "\r\033[K")
	}
	start := time.Now()
	parents := bench.Workload{Clients: o.parents, Requests: o.iterations, Do: r.session}
	err := progress.While(ctx, func() error { return parents.Run(ctx) }) // fails only if ctx is canceled
	return r.result(time.Since(start), err != nil)
}

// session creates a session, lets the parent's children use it, and deletes it.
func (r *run) session(ctx context.Context, parent, _ int) error {
	name, cookie := fmt.Sprint("parent-", parent+1), &jar{}
	if _, ok := r.timed(ctx, name, create, cookie); ok && r.operations > 0 {
		timings := make([][]timing, r.children)
		children := bench.Workload{Clients: r.children, Requests: r.operations}
		children.Pause = time.Duration(r.thinkMs) * time.Millisecond
		children.Do = func(ctx context.Context, child, _ int) error {
			op := refresh
			if rand.N(100) < r.updatePercent {
				op = update
			}
			got, ok := r.timed(ctx, fmt.Sprintf("%s|child-%d", name, parent*r.children+child+1), op, cookie)
			if ok && got.Arrived > 0 && r.children > 1 {
				timings[child] = append(timings[child], got.timing)
			}
			return nil
		}
		_ = children.Run(ctx) // the parents' workload reports the cancellation
		for _, wait := range idleWaits(slices.Concat(timings...)) {
			r.waits.Add(wait, nil)
		}
	}
	if value, _ := cookie.get(); value != "" { // even a failed CREATE may have created a session
		r.timed(ctx, name, remove, cookie)
	}
	return nil
}

// timed performs and records an operation, and reports whether it succeeded.
func (r *run) timed(ctx context.Context, thread, op string, j *jar) (reply, bool) {
	start := time.Now()
	got, err := r.perform(ctx, op, j)
	latency := time.Since(start)
	if err != nil && ctx.Err() != nil {
		return got, false // an interruption is not an error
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
