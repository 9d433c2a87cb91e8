package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"klatch/internal/bench"
	"klatch/internal/bench/launch"
)

// Options configure [Run].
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
	purgeInterval = 100 * time.Millisecond
)

// run is the state that the experiments share.
type run struct {
	Options
	Result
	logf            bench.Logf
	client          *bench.Client
	origin          string // host:port of the database
	single, cluster *launch.Group
}

// Run runs the three experiments. After an error, it returns the results so far.
func Run(ctx context.Context, o Options, logf bench.Logf) (result Result, err error) {
	if err := cmp.Or(
		bench.InRange("--rounds", 1, 100, o.Rounds),
		bench.InRange("--sequence", 1, 10_000, o.Sequence),
		bench.InRange("--changes", 1, 10_000, o.Changes),
		bench.InRange("--requests", 1, 1_000_000, o.Requests),
		bench.InRange("--clients", 1, 5000, o.Concurrency...),
	); err != nil {
		return result, err
	}
	origin, err := launch.Database(ctx, o.Binaries, database)
	if err != nil {
		return result, err
	}
	r := &run{Options: o, logf: logf, client: bench.NewClient(), origin: origin.Addresses[0]}
	defer r.client.CloseIdleConnections()
	err = r.experiments(ctx)
	return r.Result, errors.Join(err, origin.Stop())
}

func (r *run) experiments(ctx context.Context) error {
	for _, nodes := range []int{1, clusterSize} {
		if err := r.withProxies(ctx, nodes, func(g *launch.Group) error { return r.propagation(ctx, g) }); err != nil {
			return err
		}
	}
	return r.withProxies(ctx, 1, func(single *launch.Group) error {
		return r.withProxies(ctx, clusterSize, func(cluster *launch.Group) error {
			r.single, r.cluster = single, cluster
			if err := r.requests(ctx); err != nil {
				return err
			}
			return r.load(ctx)
		})
	})
}

// withProxies runs proxies that follow the database's change feed for the duration of use.
func (r *run) withProxies(ctx context.Context, nodes int, use func(*launch.Group) error) error {
	g, err := launch.Start(ctx, launch.Spec{
		Name: "klatch", Nodes: nodes, Origin: r.origin, Bytes: cacheBytes,
		Args: []string{
			"--cache.default-ttl", "1h", // the database sends no freshness lifetime
			"--changes.feed", "http://" + r.origin + "/" + database,
			"--changes.match", "([^:]*):.*", "--changes.user", "$1",
		},
	})
	if err != nil {
		return err
	}
	return errors.Join(use(g), g.Stop())
}

func (r *run) addRow(experiment, route string, size int, recorder *bench.Recorder) {
	s := recorder.Stats()
	row := Row{Experiment: experiment, Route: route, Size: size, Errors: s.Errors, Times: s.Times}
	if s.Seconds > 0 {
		row.PerSecond = float64(s.Count) / s.Seconds
	}
	r.Rows = append(r.Rows, row)
}

type document struct {
	ID       string `json:"-"`
	Revision string `json:"rev"` // as in the response to a write
	State    int    `json:"state"`
}

func documentURL(address, id string) string { return "http://" + address + "/" + database + "/" + id }

// write increments the state of a document and stores it in the database.
func (r *run) write(ctx context.Context, d *document) error {
	d.State++
	body := fmt.Sprintf(`"state":%d,"text":%q`, d.State, strings.Repeat("x", documentBytes))
	if d.Revision != "" {
		body += fmt.Sprintf(`,"_rev":%q`, d.Revision)
	}
	_, err := r.client.Send(ctx, bench.Request{
		Method: http.MethodPut, URL: documentURL(r.origin, d.ID), Body: "{" + body + "}", JSON: d,
		Header: http.Header{"Content-Type": {"application/json"}},
	})
	return err
}

// create creates documents and waits until all proxies have seen them in the change feed.
func (r *run) create(ctx context.Context, prefix string, count int) error {
	for i := range count {
		if err := r.write(ctx, &document{ID: fmt.Sprint(prefix, i)}); err != nil {
			return err
		}
	}
	return r.awaitFeed(ctx, slices.Concat(r.single.APIs, r.cluster.APIs))
}

// requests is the first experiment. It interleaves the routes, so that other load on the machine affects them alike.
func (r *run) requests(ctx context.Context) error {
	routes := []string{viaOrigin, viaClientCache, viaSingle, viaCluster}
	sizes := []int{1, min(thesisRequests, r.Sequence), r.Sequence} // a row has the first requests of each round
	recorders := make([]*bench.Recorder, len(sizes)*len(routes))
	for i := range recorders {
		recorders[i] = bench.NewRecorder()
	}
	for round := range r.Rounds {
		r.logf("requests, round %d of %d", round+1, r.Rounds)
		prefix := fmt.Sprintf("%s:%d-", user, round)
		if err := r.create(ctx, prefix, len(routes)); err != nil {
			return err
		}
		addresses := []string{r.origin, r.origin, r.single.Addresses[0], r.cluster.Addresses[round%clusterSize]}
		var etag []string // in the client cache
		w := bench.Workload{Clients: 1, Requests: r.Sequence * len(routes)}
		w.Do = func(ctx context.Context, _, n int) error {
			turn := n / len(routes)
			route := (n + turn) % len(routes)
			request := bench.Request{URL: documentURL(addresses[route], fmt.Sprint(prefix, route))}
			if routes[route] == viaClientCache {
				request.Header, request.Accept = http.Header{"If-None-Match": etag}, []int{http.StatusNotModified}
			}
			start := time.Now()
			response, err := r.client.Send(ctx, request)
			latency := time.Since(start)
			if err == nil && routes[route] == viaClientCache {
				etag = response.Header.Values("ETag")
			}
			for i, size := range sizes {
				if turn < size {
					recorders[i*len(routes)+route].Add(latency, err)
				}
			}
			return err
		}
		if err := w.Run(ctx); err != nil {
			return err
		}
	}
	for i, recorder := range recorders {
		r.addRow(requestsExperiment, routes[i%len(routes)], sizes[i/len(routes)], recorder)
	}
	return nil
}

// load is the third experiment.
func (r *run) load(ctx context.Context) error {
	const prefix = user + ":load-"
	if err := r.create(ctx, prefix, loadDocuments); err != nil {
		return err
	}
	// purges makes two proxies gossip, about documents that no client requests.
	purges := bench.Workload{Clients: 1, Delay: purgeInterval, Period: purgeInterval}
	purges.Do = func(ctx context.Context, _, n int) error {
		url := documentURL(r.cluster.Addresses[1+n%2], fmt.Sprint("idle-", n))
		_, err := r.client.Send(ctx, bench.Request{Method: "PURGE", URL: url})
		return err
	}
	for _, clients := range r.Concurrency {
		r.logf("load, %d clients", clients)
		routes := []struct {
			name       string
			addresses  []string
			background bench.Workload
			recorder   *bench.Recorder
		}{
			{viaOrigin, []string{r.origin}, bench.Workload{}, bench.NewRecorder()},
			{viaSingle, r.single.Addresses, bench.Workload{}, bench.NewRecorder()},
			{viaMember, r.cluster.Addresses[:1], purges, bench.NewRecorder()},
			{viaCluster, r.cluster.Addresses, bench.Workload{}, bench.NewRecorder()},
		}
		order := []int{0} // the origin is slow, so it gets one round; the proxies rotate
		for i := range 3 * r.Rounds {
			order = append(order, 1+(i+i/3)%3)
		}
		for _, i := range order {
			route := routes[i]
			w := bench.Workload{Clients: clients, Total: r.Requests, Recorder: route.recorder, KeepGoing: true}
			w.Do = func(ctx context.Context, client, n int) error {
				url := documentURL(route.addresses[client%len(route.addresses)], fmt.Sprint(prefix, n%loadDocuments))
				_, err := r.client.Send(ctx, bench.Request{URL: url})
				return err
			}
			if err := route.background.While(ctx, func() error { return w.Run(ctx) }); err != nil {
				return err
			}
		}
		for _, route := range routes {
			r.addRow(loadExperiment, route.name, clients, route.recorder)
		}
	}
	return nil
}
