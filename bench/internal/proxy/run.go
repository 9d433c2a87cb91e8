package proxy

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"klatch/bench/launch"
	"klatch/internal/loadgen"
)

// Options configure [Options.Measure].
type Options struct {
	Binaries    string // directory in which make tools has installed the database
	Rounds      int    // of the first experiment, and for the proxies in the third
	Sequence    int    // requests per round and route in the first experiment
	Changes     int    // in the second experiment
	Requests    int    // per round in the third experiment
	Concurrency []int  // numbers of clients in the third experiment
}

const (
	database      = "shop"
	user          = "ann" // the IDs of this user's documents start with "ann:"
	documentBytes = 1024
	cacheBytes    = 64 << 20
	clusterSize   = 3
	loadDocuments = 100
	loadPrefix    = user + ":load-"
	purgeInterval = 100 * time.Millisecond
)

// run is the state that the experiments share.
type run struct {
	*loadgen.Runner
	*Options
	*Result
	origin          string // host:port of the database
	single, cluster *launch.Group
}

// Measure runs the three experiments. Pass it to [loadgen.Run].
func (o *Options) Measure(runner *loadgen.Runner, result *Result) {
	r := &run{Runner: runner, Options: o, Result: result}
	r.Check(cmp.Or(
		loadgen.InRange("--rounds", 1, 100, o.Rounds),
		loadgen.InRange("--sequence", 1, 10_000, o.Sequence),
		loadgen.InRange("--changes", 1, 10_000, o.Changes),
		loadgen.InRange("--requests", 1, 1_000_000, o.Requests),
		loadgen.InRange("--clients", 1, 5000, o.Concurrency...),
	))
	r.origin = launch.Database(runner, o.Binaries, database)
	r.Scope(func() { r.propagation(viaSingle, 1) })
	r.Scope(func() { r.propagation(viaCluster, clusterSize) })
	r.single, r.cluster = r.startProxies(1), r.startProxies(clusterSize)
	r.requests()
	r.create(loadPrefix, loadDocuments)
	for _, clients := range o.Concurrency {
		r.load(clients)
	}
}

// startProxies starts proxies that follow the database's change feed.
func (r *run) startProxies(nodes int) *launch.Group {
	return launch.Start(r.Runner, launch.Spec{
		Name: "klatch", Nodes: nodes, Origin: r.origin, Bytes: cacheBytes,
		Args: []string{
			"--rules", "[{default-ttl: 1h}]", // the database sends no freshness lifetime
			"--changes.feed", "http://" + r.origin + "/" + database,
			"--changes.match", "([^:]*):.*", "--changes.user", "$1",
		},
	})
}

// addRow adds a row to the result. elapsed is the duration of the load, or 0 if the row has no throughput.
func (r *run) addRow(experiment, route string, size int, recorder *loadgen.Recorder, elapsed time.Duration) {
	s := recorder.Stats()
	row := Row{experiment, route, size, s.Errors, s.Times, 0}
	if elapsed > 0 {
		row.PerSecond = float64(s.Count) / elapsed.Seconds()
	}
	r.Rows = append(r.Rows, row)
}

type document struct {
	ID       string `json:"-"`
	Revision string `json:"_rev,omitempty"`
	State    int    `json:"state"`
	Text     string `json:"text"`
}

func documentURL(address, id string) string { return "http://" + address + "/" + database + "/" + id }

// write increments the state of a document and stores it in the database.
func (r *run) write(d *document) {
	d.State++
	d.Text = strings.Repeat("x", documentBytes)
	var stored struct{ Rev string }
	r.Send(loadgen.Request{Method: http.MethodPut, URL: documentURL(r.origin, d.ID), Body: d, JSON: &stored})
	d.Revision = stored.Rev
}

// create creates documents and waits until all proxies have seen them in the change feed.
func (r *run) create(prefix string, count int) {
	for i := range count {
		r.write(&document{ID: fmt.Sprint(prefix, i)})
	}
	r.awaitFeed(slices.Concat(r.single.APIs, r.cluster.APIs))
}

// requests is the first experiment. It interleaves the routes, so that other load on the machine affects them alike.
func (r *run) requests() {
	routes := [...]string{viaOrigin, viaClientCache, viaSingle, viaCluster}
	sizes := [...]int{1, min(thesisRequests, r.Sequence), r.Sequence} // a row has the first requests of each round
	var recorders [len(sizes)][len(routes)]loadgen.Recorder
	for round := range r.Rounds {
		r.Step("requests, round %d of %d", round+1, r.Rounds)
		prefix := fmt.Sprintf("%s:%d-", user, round)
		r.create(prefix, len(routes))
		addresses := []string{r.origin, r.origin, r.single.Addresses[0], r.cluster.Addresses[round%clusterSize]}
		var etag []string // in the client cache
		for n := range r.Sequence * len(routes) {
			turn := n / len(routes)
			route := (n + turn) % len(routes)
			request := loadgen.Request{URL: documentURL(addresses[route], fmt.Sprint(prefix, route))}
			if routes[route] == viaClientCache {
				request.Header, request.Accept = http.Header{"If-None-Match": etag}, []int{http.StatusNotModified}
			}
			start := time.Now()
			response := r.Send(request)
			latency := time.Since(start)
			if routes[route] == viaClientCache {
				etag = response.Header.Values("ETag")
			}
			for i, size := range sizes {
				if turn < size {
					recorders[i][route].Add(latency, nil)
				}
			}
		}
	}
	for i, size := range sizes {
		for j, route := range routes {
			r.addRow(requestsExperiment, route, size, &recorders[i][j], 0)
		}
	}
}

// load is the third experiment, for one number of clients.
func (r *run) load(clients int) {
	r.Step("load, %d clients", clients)
	// purges makes two proxies gossip, about documents that no client requests.
	purges := loadgen.Workload{Clients: 1, Delay: purgeInterval, Period: purgeInterval, Do: func(_, n int) {
		r.Send(loadgen.Request{Method: "PURGE", URL: documentURL(r.cluster.Addresses[1+n%2], fmt.Sprint("idle-", n))})
	}}
	routes := []*struct {
		name       string
		addresses  []string
		background loadgen.Workload
		recorder   loadgen.Recorder
		elapsed    time.Duration
	}{
		{name: viaOrigin, addresses: []string{r.origin}},
		{name: viaSingle, addresses: r.single.Addresses},
		{name: viaMember, addresses: r.cluster.Addresses[:1], background: purges},
		{name: viaCluster, addresses: r.cluster.Addresses},
	}
	order := []int{0} // the origin is slow, so it gets one round; the proxies rotate
	for i := range 3 * r.Rounds {
		order = append(order, 1+(i+i/3)%3)
	}
	for _, i := range order {
		route := routes[i]
		w := loadgen.Workload{Clients: clients, Total: r.Requests, Do: func(client, n int) {
			url := documentURL(route.addresses[client%len(route.addresses)], fmt.Sprint(loadPrefix, n%loadDocuments))
			start := time.Now()
			_, err := r.Try(r.Context, loadgen.Request{URL: url})
			route.recorder.Add(time.Since(start), err)
		}}
		route.background.While(r.Context, func() { route.elapsed += r.Run(w) })
	}
	for _, route := range routes {
		r.addRow(loadExperiment, route.name, clients, &route.recorder, route.elapsed)
	}
}
