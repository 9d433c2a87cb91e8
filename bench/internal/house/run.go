package house

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"klatch/bench/launch"
	"klatch/internal/loadgen"
)

// Options configure [Options.Measure].
type Options struct {
	Clients []int // numbers of clients
	Replies []int // minimum reply sizes, in bytes
	Pauses  []int // think times in ms; each number of clients is also measured without one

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

// Measure measures all combinations. Pass it to [loadgen.Run].
func (o *Options) Measure(runner *loadgen.Runner, result *Result) {
	result.Crash = o.Crash
	r := &run{Runner: runner, Options: o, monitor: monitor{start: time.Now()}}
	r.workload().While(r.Context, func() {
		for _, clients := range o.Clients {
			for _, size := range o.Replies {
				// Combinations with think time leave the machine almost idle, so they run concurrently.
				for _, pauses := range [][]int{{0}, o.Pauses} {
					r.Scope(func() { result.Cells = append(result.Cells, r.measure(clients, size, pauses)...) })
				}
			}
		}
	})
	result.Complete = true
}

// run is the state of the benchmark.
type run struct {
	*loadgen.Runner
	*Options
	monitor // of this process
	servers *launch.Group
}

// measure measures one combination for each pause, concurrently and on fresh servers.
func (r *run) measure(clients, size int, pauses []int) []Cell {
	r.Step("%d clients, %d bytes, pauses of %v ms", clients, size, pauses)
	r.servers = launch.Start(r.Runner, launch.Spec{Name: "house", Nodes: 2})
	r.warmUp()
	player := &gambler{client: client{run: r, name: gamblerName, server: victim}}
	defer player.Close()
	gambling := loadgen.Workload{Pause: gamblerPause, Do: player.play}
	if r.Crash {
		gambling.Clients = 1
		player.join()
	}
	cells, requests := make([]Cell, len(pauses)), make([][]request, len(pauses))
	gambling.While(r.Context, func() {
		r.Run(loadgen.Workload{Clients: len(pauses), Requests: 1, Do: func(i, _ int) {
			cells[i].Combination = Combination{clients, size, pauses[i]}
			requests[i] = r.load(&cells[i], slices.Max(pauses))
		}})
	})
	stalls := allStalls{client: r.stalls()}
	for i, address := range r.servers.Addresses {
		if i != victim || !r.Crash {
			r.Send(loadgen.Request{URL: "http://" + address + stallsPath, JSON: &stalls.servers[i]})
		}
	}
	for i := range cells {
		if r.Crash {
			cells[i].ChipsOff = player.chipsOff()
		}
		cells[i].analyze(requests[i], &stalls)
	}
	return cells
}

// warmUp creates the player that all clients read, and gets it cached on both servers.
func (r *run) warmUp() {
	save := fmt.Sprintf(`{"uid":"host","oid":"1","id":"guest","name":"Guest","balance":%d}`, guestBalance)
	for server := range r.servers.Addresses {
		c := client{run: r, name: "host", server: server}
		defer c.Close()
		c.call("savePlayer", save)
		for _, m := range methods {
			c.call(m.name, m.arguments)
		}
	}
}

// load runs the clients of a cell, and stores their latencies in it. longest is the longest pause among the cells that
// run concurrently.
func (r *run) load(cell *Cell, longest int) []request {
	calls := r.Calls
	if cell.Pause > 0 {
		calls = r.PausedCalls
	}
	clients := make([]client, cell.Clients)
	for i := range clients {
		clients[i] = client{run: r, name: fmt.Sprint(i + 1), server: i % 2, padding: cell.Reply}
		defer clients[i].Close()
	}
	w := loadgen.Workload{
		Clients: cell.Clients, Requests: calls * len(methods), Pause: time.Duration(cell.Pause) * time.Millisecond,
		// Concurrent cells must reach their midpoint, where a server may be killed, at the same time.
		Delay: time.Duration(calls*(longest-cell.Pause)) * time.Millisecond,
	}
	requests := make([]request, w.Clients*w.Requests)
	var total, server, middleware loadgen.Recorder
	var done atomic.Int64
	w.Do = func(client, n int) {
		m, q := methods[n%len(methods)], &requests[client*w.Requests+n]
		q.number = n + 1
		q.atClient.From = r.now()
		q.reply = clients[client].call(m.name, m.arguments)
		q.atClient.To = r.now()
		q.body = nil
		total.Add(time.Duration(q.atClient.Length())*time.Microsecond, nil)
		server.Add(time.Duration(q.AtServer.Length())*time.Microsecond, nil)
		middleware.Add(time.Duration(q.middleware())*time.Microsecond, nil)
		if done.Add(1) == int64(len(requests)/2) && r.Crash && cell.Pause == longest {
			r.servers.Kill(victim)
		}
	}
	r.Run(w)
	cell.Client, cell.Server, cell.Middleware = total.Timeline(), server.Timeline(), middleware.Timeline()
	return requests
}
