package house

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/bench/report"
	"klatch/internal/sys/clock"
)

// guest is the player whose name and balance the clients read.
const (
	guest        = `"guest"`
	guestBalance = 1000
)

var methods = [2]struct{ name, arguments string }{
	{"getPlayerName", `{"id":` + guest + `}`}, {"readBalance", `{"playerID":` + guest + `}`},
}

// request is a measured request.
type request struct {
	method string
	client string
	seen   span // by the clock of the client
	probe  probe
	server int
	failed int
}

// The three parts of a request, in µs. The time of the client is the sum of the others.
func (r *request) whole() int64      { return r.seen.length() }
func (r *request) atServer() int64   { return r.probe.Out - r.probe.In }
func (r *request) middleware() int64 { return r.whole() - r.atServer() }

// load is the requests of one combination.
type load struct {
	Combination
	calls   int           // of each method, by each client
	delay   time.Duration // before the first request
	cluster *cluster
	clock   *watcher // of this process
	middle  func()   // called after half of the requests

	answered                   atomic.Int64
	client, server, middleware *report.Recorder
}

// run runs all clients. It returns their requests.
func (l *load) run(ctx context.Context) ([]request, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := clock.Sleep(ctx, l.delay); err != nil {
		return nil, err
	}
	l.client, l.server, l.middleware = report.NewRecorder(), report.NewRecorder(), report.NewRecorder()
	requests, failures := make([][]request, l.Clients), make([]error, l.Clients)
	var running sync.WaitGroup
	for i := range l.Clients {
		running.Go(func() {
			if requests[i], failures[i] = l.runClient(ctx, i); failures[i] != nil {
				cancel()
			}
		})
	}
	running.Wait()
	var all []request
	for _, r := range requests {
		all = append(all, r...)
	}
	return all, errors.Join(failures...)
}

func (l *load) runClient(ctx context.Context, number int) ([]request, error) {
	c := newClient(strconv.Itoa(number+1), l.cluster, number%2)
	defer c.close()
	requests := make([]request, 0, 2*l.calls)
	for range l.calls {
		for _, m := range methods {
			r := request{method: m.name, client: c.name, seen: span{From: l.clock.now()}}
			a, err := c.call(ctx, m.name, m.arguments, l.Reply)
			r.seen.To = l.clock.now()
			if err != nil {
				return requests, err
			}
			if a.status != http.StatusOK || a.probe.Method != r.method || a.probe.Client != r.client {
				return requests, fmt.Errorf("%s of client %s got %d %s, by %+v", r.method, r.client, a.status, a.body, a.probe)
			}
			r.probe, r.server, r.failed = a.probe, a.server, a.failed
			requests = append(requests, r)
			l.record(&r)
			if err := clock.Sleep(ctx, time.Duration(l.Pause)*time.Millisecond); err != nil {
				return requests, err
			}
		}
	}
	return requests, nil
}

func (l *load) record(r *request) {
	l.client.Add(time.Duration(r.whole()) * time.Microsecond)
	l.server.Add(time.Duration(r.atServer()) * time.Microsecond)
	l.middleware.Add(time.Duration(r.middleware()) * time.Microsecond)
	if l.answered.Add(1) == int64(l.calls*l.Clients) {
		l.middle()
	}
}
