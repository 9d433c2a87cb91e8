package sessions

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"time"

	"klatch/internal/demo"
	"klatch/internal/sys/reserve"
)

// situation is a kind of cluster to measure.
type situation struct {
	name     string
	nodes    int
	store    string // URL; empty: a SQLite file that the nodes share
	settings []string
	sticky   bool // whether the balancer is sticky
}

// situationsOf returns the situations of the table. couchbase is the URL of a Couchbase, or "" to leave it out.
func situationsOf(couchbase string) []situation {
	all := []situation{{name: "memory, one node", nodes: 1, store: "memory:"}}
	add := func(name, store string) {
		all = append(all,
			situation{name: name + ", sticky", nodes: 3, store: store, settings: []string{"--session.mode", "sticky"}, sticky: true},
			situation{name: name + ", non-sticky", nodes: 3, store: store},
		)
	}
	add("SQLite", "")
	if couchbase != "" {
		add("Couchbase", couchbase)
	}
	return all
}

// sessionSize is the size of the sessions in a run.
type sessionSize struct {
	Attributes int `json:"attributes"`
	Bytes      int `json:"bytes"` // size of each attribute
}

var situationSizes = []sessionSize{{1, 50}, {4, 50}, {20, 100}, {40, 200}}

// situationLimit limits the time of one situation. The usual load takes two minutes.
const situationLimit = 10 * time.Minute

// measured has the results of one run: one situation with one session size.
type measured struct {
	Situation string `json:"situation"`
	sessionSize
	result
}

// clusters starts a cluster, calls use with the URL of its balancer, and stops the cluster when use returns.
type clusters func(ctx context.Context, s situation, use func(base *url.URL) error) error

// measure runs the load on each situation with each size.
func (c clusters) measure(ctx context.Context, opts options, stdout, stderr io.Writer) (table, error) {
	t := table{Runs: []measured{}}
	if opts.couchbase == "" {
		t.Missing = "Couchbase: name one by --couchbase URL, or run make situations, which starts a test server"
	}
	for _, s := range situationsOf(opts.couchbase) {
		err := c(ctx, s, func(base *url.URL) error {
			ctx, cancel := context.WithTimeout(ctx, situationLimit)
			defer cancel()
			for _, size := range situationSizes {
				o := opts
				o.base, o.attributes, o.size = base, size.Attributes, size.Bytes
				fmt.Fprintf(stderr, "%s, %dx%d\n", s.name, size.Attributes, size.Bytes)
				r := load(ctx, o, stdout, stderr)
				for op, times := range r.Operations {
					times.OverTime = nil // the table does not show it, and it is most of the data
					r.Operations[op] = times
				}
				t.Runs = append(t.Runs, measured{s.name, size, r})
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
			}
			return nil
		})
		if err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return t, fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return t, nil
}

// demoClusters starts nodes and balancers like klatch demo, on free ports.
func demoClusters(stderr io.Writer) clusters {
	return func(ctx context.Context, s situation, use func(base *url.URL) error) error {
		ports, err := reserve.Ports(demo.PortCount(s.nodes))
		if err != nil {
			return err
		}
		defer ports.Release()
		opts := demo.Options{
			Nodes: s.nodes, BasePort: ports.First, Store: s.store, Stderr: stderr,
			Settings: append([]string{"--drain-grace", "300ms"}, s.settings...),
		}
		return demo.During(ctx, opts, func(c demo.Cluster) error {
			balancer := c.Nonsticky
			if s.sticky {
				balancer = c.Sticky
			}
			base, err := url.Parse(balancer)
			if err != nil {
				return err
			}
			return use(base)
		})
	}
}
