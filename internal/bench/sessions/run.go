package sessions

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"klatch/internal/bench/report"
	"klatch/internal/sys/clock"
)

// Exit codes of Main.
const (
	ok     = 0
	failed = 1
	misuse = 2
)

// run is one execution of the tool.
type run struct {
	options options
	client  *http.Client
	stats   *stats
	seed    uint64 // seed of the random numbers

	mu    sync.Mutex // held while a line is written to debug, so that lines do not mix
	debug io.Writer
}

// Main runs the tool of the given release of klatch with its command line, and returns its exit code: 0 if all went well, 1 if there were
// errors or ctx ended early, 2 for a wrong command line. If ctx ends early, it reports what was done so far.
func Main(ctx context.Context, version string, args []string, stdout, stderr io.Writer) int {
	opts, err := parseOptions(args, stdout)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return ok
	case err != nil:
		fmt.Fprintf(stderr, "klatch bench sessions: %v (see -h)\n", err)
		return misuse
	}
	opts.output.Version = version
	var incomplete bool
	if opts.situations {
		incomplete, err = report.Run(opts.output, stdout, func() (table, error) { return demoClusters(stderr).measure(ctx, opts, stdout, stderr) })
	} else {
		incomplete, err = report.Run(opts.output, stdout, func() (result, error) { return load(ctx, opts, stdout, stderr), nil })
	}
	if err != nil {
		fmt.Fprintln(stderr, "klatch bench sessions:", err)
	}
	switch {
	case errors.Is(err, report.ErrOptions):
		return misuse
	case err != nil || incomplete:
		return failed
	}
	return ok
}

// load runs the load once.
func load(ctx context.Context, opts options, stdout, stderr io.Writer) result {
	threads := opts.parents * opts.children
	transport := &http.Transport{
		MaxIdleConns:        threads,
		MaxIdleConnsPerHost: threads,
		DisableCompression:  true,
		// This must be shorter than the idle limits of servers and balancers. If it is longer, the tool may send a
		// request on a connection that the server is just closing.
		IdleConnTimeout: 30 * time.Second,
	}
	defer transport.CloseIdleConnections()
	r := &run{
		options: opts,
		client: &http.Client{
			Transport:     transport,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		stats: newStats(),
		seed:  rand.Uint64(),
		debug: stdout,
	}
	if opts.output.Form != "text" {
		r.debug = stderr // stdout must have only the JSON object or the CSV
	}
	endProgress := r.showProgress(stderr)
	begin := time.Now()
	r.all(ctx)
	elapsed := time.Since(begin)
	endProgress()

	return r.stats.result(elapsed, ctx.Err() != nil)
}

func (r *run) all(ctx context.Context) {
	var parents sync.WaitGroup
	for i := range r.options.parents {
		parents.Go(func() { r.parent(ctx, fmt.Sprintf("parent-%d", i+1), i*r.options.children) })
	}
	parents.Wait()
}

// parent creates sessions, one after the other. The number of its first child is firstChild+1.
func (r *run) parent(ctx context.Context, name string, firstChild int) {
	for iteration := range r.options.iterations {
		if ctx.Err() != nil {
			return
		}
		session := &jar{}
		if _, made := r.timed(ctx, name, create, session, nil); made {
			var children sync.WaitGroup
			visits := make([][]visit, r.options.children)
			for i := range r.options.children {
				number := firstChild + i + 1
				random := rand.New(rand.NewPCG(r.seed, uint64(number)<<32|uint64(iteration)))
				children.Go(func() { visits[i] = r.child(ctx, fmt.Sprintf("%s|child-%d", name, number), session, random) })
			}
			children.Wait()
			if r.options.children > 1 {
				r.stats.recordWaits(idleWaits(slices.Concat(visits...)))
			}
		}
		if value, _ := session.get(); value != "" { // create may return an error although it has made a session
			r.timed(ctx, name, remove, session, nil)
		}
	}
}

// child sends requests for a session. It returns the times of the successful requests.
func (r *run) child(ctx context.Context, name string, session *jar, random *rand.Rand) (visits []visit) {
	for i := range r.options.operations {
		if i > 0 && clock.Sleep(ctx, r.options.thinkTime) != nil {
			return visits
		}
		op := refresh
		if random.IntN(100) < r.options.updatePercent {
			op = update
		}
		if answer, ok := r.timed(ctx, name, op, session, random); ok && answer.Came > 0 {
			visits = append(visits, answer.visit)
		}
	}
	return visits
}

func (r *run) line(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.debug, format, args...)
}

// showProgress shows the progress if w is a terminal. Call end to stop it.
func (r *run) showProgress(w io.Writer) (end func()) {
	terminal, isFile := w.(*os.File)
	if !isFile || r.options.debug {
		return func() {}
	}
	if info, err := terminal.Stat(); err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return func() {}
	}
	total := r.options.parents * r.options.iterations * (2 + r.options.children*r.options.operations)
	stop := make(chan struct{})
	var showing sync.WaitGroup
	showing.Go(func() {
		tick := time.NewTicker(250 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				done, failures := r.stats.progress()
				fmt.Fprintf(w, "\r%d of %d operations, %d errors ", done, total, failures)
			case <-stop:
				fmt.Fprint(w, "\r\033[K")
				return
			}
		}
	})
	return func() {
		close(stop)
		showing.Wait()
	}
}
