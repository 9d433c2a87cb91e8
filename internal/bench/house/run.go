package house

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/bench"
	"klatch/internal/bench/launch"
	"klatch/internal/sys/clock"
)

// Options configure [Run].
type Options struct {
	Clients []int // numbers of clients
	Replies []int // minimum reply sizes, in bytes
	Pauses  []int // think times in ms, ascending; each number of clients is also measured without one

	Calls       int  // per method and client, without think time
	PausedCalls int  // the same with think time
	Crash       bool // kill a server halfway through each run
}

// Defaults returns the options for the 48 combinations.
func Defaults() Options {
	return Options{
		Clients: []int{1, 4, 7, 10}, Replies: []int{0, 256, 512, 1024}, Pauses: []int{20, 40},
		Calls: 5000, PausedCalls: 150,
	}
}

// guestBalance is the balance of the player that all clients read.
const guestBalance = 1000

var methods = [...]struct{ name, arguments string }{
	{"getPlayerName", `{"id":"guest"}`},
	{"readBalance", `{"playerID":"guest"}`},
}

// Run measures all combinations. After an error, it returns the results so far.
func Run(ctx context.Context, o Options, logf bench.Logf) (Result, error) {
	result, own := Result{Crash: o.Crash}, &monitor{start: time.Now()}
	err := own.workload().While(ctx, func() error {
		for _, clients := range o.Clients {
			for _, size := range o.Replies {
				// Combinations with think time leave the machine almost idle, so they run concurrently.
				for _, pauses := range [][]int{{0}, o.Pauses} {
					r := &run{Options: o, monitor: own}
					for _, pause := range pauses {
						r.combinations = append(r.combinations, Combination{clients, size, pause})
					}
					logf("%v", r.combinations)
					cells, err := r.measure(ctx)
					if err != nil {
						return fmt.Errorf("%v: %w", r.combinations, err)
					}
					result.Cells = append(result.Cells, cells...)
				}
			}
		}
		return nil
	})
	result.Complete = err == nil
	return result, err
}

// run measures some combinations concurrently, on fresh servers.
type run struct {
	Options
	combinations []Combination
	monitor      *monitor // of this process
	servers      *launch.Group
}

func (r *run) newClient(name string, server int) client {
	return client{name: name, addresses: r.servers.Addresses, server: server}
}

func (r *run) measure(ctx context.Context) (cells []Cell, err error) {
	if r.servers, err = launch.Start(ctx, launch.Spec{Name: "house", Nodes: 2}); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.servers.Stop()) }()
	if err := r.warmUp(ctx); err != nil {
		return nil, err
	}
	player := &gambler{client: r.newClient("gambler", victim)}
	defer player.Close()
	gambling := bench.Workload{Pause: gamblerPause, Do: player.play}
	if r.Crash {
		gambling.Clients = 1
		if err := player.join(ctx); err != nil {
			return nil, err
		}
	}
	cells = make([]Cell, len(r.combinations))
	requests := make([][]request, len(cells))
	err = gambling.While(ctx, func() error {
		loads, ctx := errgroup.WithContext(ctx)
		for i, c := range r.combinations {
			cells[i].Combination = c
			loads.Go(func() (err error) {
				requests[i], err = r.load(ctx, &cells[i])
				return err
			})
		}
		return loads.Wait()
	})
	if err != nil {
		return nil, err
	}
	chipsOff := 0
	if r.Crash {
		chipsOff, err = player.chipsOff(ctx)
	}
	stalls, stallsErr := r.stalls(ctx)
	for i := range cells {
		cells[i].ChipsOff = chipsOff
		cells[i].analyze(requests[i], &stalls)
	}
	return cells, errors.Join(err, stallsErr)
}

// warmUp creates the player that all clients read, and gets it cached on both servers.
func (r *run) warmUp(ctx context.Context) error {
	save := fmt.Sprintf(`{"uid":"host","oid":"1","id":"guest","name":"Guest","balance":%d}`, guestBalance)
	for server := range r.servers.Addresses {
		c := r.newClient("host", server)
		defer c.Close()
		_, err := c.call(ctx, "savePlayer", save)
		for _, m := range methods {
			if err == nil {
				_, err = c.call(ctx, m.name, m.arguments)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// load runs the clients of a cell, and stores their latencies in it.
func (r *run) load(ctx context.Context, cell *Cell) ([]request, error) {
	calls, longest := r.Calls, r.combinations[len(r.combinations)-1].Pause
	if cell.Pause > 0 {
		calls = r.PausedCalls
	}
	// The delay makes all loads of a run reach their midpoint, where a server may be killed, at the same time.
	if err := clock.Sleep(ctx, time.Duration(calls*(longest-cell.Pause))*time.Millisecond); err != nil {
		return nil, err
	}
	clients := make([]client, cell.Clients)
	for i := range clients {
		clients[i] = r.newClient(fmt.Sprint(i+1), i%2)
		clients[i].padding = cell.Reply
		defer clients[i].Close()
	}
	total, server, middleware := bench.NewRecorder(), bench.NewRecorder(), bench.NewRecorder()
	w := bench.Workload{Clients: cell.Clients, Requests: calls * len(methods)}
	w.Pause = time.Duration(cell.Pause) * time.Millisecond
	requests := make([]request, w.Clients*w.Requests)
	var done atomic.Int64
	w.Do = func(ctx context.Context, client, n int) (err error) {
		m, q := methods[n%len(methods)], &requests[client*w.Requests+n]
		q.number, q.atClient.From = n+1, r.monitor.now()
		q.reply, err = clients[client].call(ctx, m.name, m.arguments)
		q.atClient.To, q.body = r.monitor.now(), nil
		total.Add(time.Duration(q.atClient.Length())*time.Microsecond, err)
		server.Add(time.Duration(q.AtServer.Length())*time.Microsecond, err)
		middleware.Add(time.Duration(q.middleware())*time.Microsecond, err)
		if done.Add(1) == int64(len(requests)/2) && r.Crash && cell.Pause == longest {
			r.servers.Kill(victim)
		}
		return err
	}
	err := w.Run(ctx)
	cell.Client, cell.Server, cell.Middleware = total.Timeline(), server.Timeline(), middleware.Timeline()
	return requests, err
}

// stalls collects the stalls of this process and of the surviving servers.
func (r *run) stalls(ctx context.Context) (all allStalls, err error) {
	all.client = r.monitor.stalls()
	client := bench.NewClient()
	defer client.CloseIdleConnections()
	for i, address := range r.servers.Addresses {
		if err == nil && (i != victim || !r.Crash) {
			_, err = client.Send(ctx, bench.Request{URL: "http://" + address + stallsPath, JSON: &all.servers[i]})
		}
	}
	return all, err
}
