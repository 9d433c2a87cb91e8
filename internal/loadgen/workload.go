package loadgen

import (
	"cmp"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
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
	Do func(client, n int)
}

// Run runs the workload until it ends or ctx is canceled, and returns its duration.
func (w Workload) Run(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(w.Duration, math.MaxInt64))
	defer cancel()
	start := time.Now()
	var clients sync.WaitGroup
	var total atomic.Int64
	for client := range w.Clients {
		clients.Go(func() {
			wait, due := time.Duration(0), start.Add(w.Delay+time.Duration(client)*w.Stagger)
			for i := 0; w.Requests == 0 || i < w.Requests; i++ {
				n := i
				if w.Total > 0 {
					n = int(total.Add(1)) - 1
					if n >= w.Total {
						return
					}
				}
				if clock.Sleep(ctx, max(wait, time.Until(due))) != nil {
					return
				}
				w.Do(client, n)
				wait = w.Pause
				due = due.Add(w.Period)
			}
		})
	}
	clients.Wait()
	return time.Since(start)
}

// While runs the workload in the background until foreground ends, and then waits for the requests in flight.
func (w Workload) While(ctx context.Context, foreground func()) {
	ctx, stop := context.WithCancel(ctx)
	var background sync.WaitGroup
	background.Go(func() { w.Run(ctx) })
	defer background.Wait()
	defer stop()
	foreground()
}
