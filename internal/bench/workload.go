package bench

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/sys/clock"
)

// Workload describes concurrent clients, each of which sends one request at a time. It ends at the first of its
// limits; a zero limit does not apply. Requests in flight at that point are allowed to finish.
type Workload struct {
	Clients int

	Requests int           // limit per client
	Total    int           // limit for all clients together
	Duration time.Duration // limit for starting new requests

	Delay   time.Duration // before the first request of client 0
	Stagger time.Duration // between the first requests of consecutive clients
	Period  time.Duration // between the scheduled starts of a client's requests
	Pause   time.Duration // think time between a response and the client's next request

	// Do sends a request. n counts from 0: across all clients if Total is set, otherwise per client.
	Do func(ctx context.Context, client, n int) error
	// Recorder, if not nil, receives the latency and error of each request, and the duration of the run.
	Recorder *Recorder
	// KeepGoing tolerates failed requests. Otherwise the first failure cancels the workload and is returned.
	KeepGoing bool
}

// Run runs the workload to its end. If ctx is canceled, it returns the cause.
func (w Workload) Run(ctx context.Context) error { return w.While(ctx, nil) }

// While runs the workload in the background until foreground returns, and returns the errors of both. With a nil
// foreground it is equivalent to Run.
func (w Workload) While(ctx context.Context, foreground func() error) (err error) {
	clients, inFlight := errgroup.WithContext(ctx)
	running, stop := context.WithTimeout(inFlight, cmp.Or(w.Duration, math.MaxInt64))
	defer stop()
	start := time.Now()
	var total atomic.Int64
	for client := range w.Clients {
		clients.Go(func() error {
			wait, due := time.Duration(0), start.Add(w.Delay+time.Duration(client)*w.Stagger)
			for i := 0; w.Requests == 0 || i < w.Requests; i++ {
				n := i
				if w.Total > 0 {
					if n = int(total.Add(1)) - 1; n >= w.Total {
						break
					}
				}
				if clock.Sleep(running, max(wait, time.Until(due))) != nil {
					break
				}
				if err := w.send(inFlight, client, n); err != nil && !w.KeepGoing {
					return err
				}
				wait, due = w.Pause, due.Add(w.Period)
			}
			return nil
		})
	}
	if foreground != nil {
		err = foreground()
		stop()
	}
	err = errors.Join(err, clients.Wait())
	if w.Recorder != nil {
		w.Recorder.addElapsed(time.Since(start))
	}
	return cmp.Or(context.Cause(ctx), err)
}

func (w *Workload) send(ctx context.Context, client, n int) error {
	start := time.Now()
	err := w.Do(ctx, client, n)
	if w.Recorder != nil {
		w.Recorder.Add(time.Since(start), err)
	}
	return err
}
