package loadgen

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"sync"
	"time"

	"klatch/internal/listener/reserve"
)

// Runner is to a benchmark what testing.T is to a test: the first failure ends the benchmark, after its deferred calls
// and cleanups have run. The clients of a workload may call Check, Try, Send and Run; the other methods are for
// the benchmark's own goroutine.
type Runner struct {
	Context context.Context // canceled by the first failure, or by an interruption
	Client  *http.Client    // pools connections, follows no redirects and requests no compression

	logf     func(format string, args ...any)
	step     string // prefix of error messages
	fail     context.CancelCauseFunc
	cleanups []func()
}

// Run runs a benchmark, which fills in its result as it goes. After a failure, Run returns the result so far. logf
// receives a line per [Runner.Step].
func Run[R any](ctx context.Context, logf func(string, ...any), benchmark func(*Runner, *R)) (result R, err error) {
	r := &Runner{logf: logf, Client: &http.Client{
		// IdleConnTimeout is shorter than that of servers and balancers, so that no request races with their close.
		Transport: &http.Transport{
			MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: 30 * time.Second, DisableCompression: true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	defer r.Client.CloseIdleConnections()
	r.Context, r.fail = context.WithCancelCause(ctx)
	defer r.fail(nil)
	var running sync.WaitGroup
	running.Go(func() { // in its own goroutine, which Check may exit
		r.Scope(func() { benchmark(r, &result) })
	})
	running.Wait()
	return result, context.Cause(r.Context)
}

// Step logs what the benchmark does next, and adds that to the message of a failure. It must not be called while a
// workload that can fail is running.
func (r *Runner) Step(format string, args ...any) {
	r.logf(format, args...)
	r.step = fmt.Sprintf(format+": ", args...)
}

// Check fails the benchmark and exits the calling goroutine, unless err is nil.
func (r *Runner) Check(err error) {
	if err != nil {
		r.fail(fmt.Errorf("%s%w", r.step, err))
		runtime.Goexit()
	}
}

// Cleanup registers a function to call at the end of the current [Runner.Scope], or of the benchmark.
func (r *Runner) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

// Scope calls f, and then the cleanups that f has registered, in reverse order.
func (r *Runner) Scope(f func()) {
	outer := r.cleanups
	r.cleanups = nil
	defer func() {
		for _, cleanup := range r.cleanups {
			defer cleanup() // runs even if another cleanup fails
		}
		r.cleanups = outer
	}()
	f()
}

// TempDir creates a directory, and registers a cleanup that removes it.
func (r *Runner) TempDir() string {
	dir, err := os.MkdirTemp("", "klatch-bench-")
	r.Check(err)
	r.Cleanup(func() { r.Check(os.RemoveAll(dir)) })
	return dir
}

// Ports reserves consecutive loopback ports, and registers a cleanup that releases them.
func (r *Runner) Ports(count int) *reserve.Range {
	ports, err := reserve.Ports(count)
	r.Check(err)
	r.Cleanup(ports.Release)
	return ports
}

// Send sends a request that must succeed.
func (r *Runner) Send(request Request) *Response {
	response, err := r.Try(r.Context, request)
	r.Check(err)
	return response
}

// Run runs a workload that must complete, and returns its duration.
func (r *Runner) Run(w Workload) time.Duration {
	elapsed := w.Run(r.Context)
	r.Check(r.Context.Err())
	return elapsed
}
