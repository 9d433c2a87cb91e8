package sessions

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"klatch/demo"
	"klatch/internal/listener/reserve"
	"klatch/internal/loadgen"
)

// situation is a kind of cluster to measure.
type situation struct {
	name   string
	nodes  int
	store  string // URL; empty for a shared SQLite file
	sticky bool
}

type sessionSize struct {
	Attributes int `json:"attributes"`
	Bytes      int `json:"bytes"` // per attribute
}

var (
	typicalSize  = sessionSize{20, 100}
	sessionSizes = []sessionSize{{1, 50}, {4, 50}, typicalSize, {40, 200}}
)

// situationTimeout limits one situation, which takes two minutes with the default options.
const situationTimeout = 10 * time.Minute

// withCluster runs a cluster for the duration of use, which receives the URL of its balancer.
type withCluster func(ctx context.Context, s situation, stderr io.Writer, use func(base string) error) error

// measureSituations runs the workload on each situation with each session size.
func measureSituations(ctx context.Context, o options, with withCluster) (table, error) {
	t := table{Runs: []situationRun{}}
	situations := []situation{
		{"memory, one node", 1, "memory:", false},
		{"SQLite, sticky", 3, "", true},
		{"SQLite, non-sticky", 3, "", false},
	}
	if o.couchbase == "" {
		t.Missing = "Couchbase: pass --couchbase URL"
	} else {
		situations = append(situations,
			situation{"Couchbase, sticky", 3, o.couchbase, true},
			situation{"Couchbase, non-sticky", 3, o.couchbase, false})
	}
	for _, s := range situations {
		err := with(ctx, s, o.stderr, func(base string) error {
			ctx, cancel := context.WithTimeout(ctx, situationTimeout)
			defer cancel()
			for _, size := range sessionSizes {
				o.base, o.attributes, o.size = base, size.Attributes, size.Bytes
				fmt.Fprintf(o.stderr, "%s, %dx%d\n", s.name, o.attributes, o.size)
				res, err := loadgen.Run(ctx, nil, o.measure)
				t.Runs = append(t.Runs, situationRun{s.name, size, res})
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return t, fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return t, nil
}

// demoCluster runs the nodes and balancers of klatch demo on free ports.
func demoCluster(ctx context.Context, s situation, stderr io.Writer, use func(base string) error) error {
	ports, err := reserve.Ports(demo.PortCount(s.nodes))
	if err != nil {
		return err
	}
	defer ports.Release()
	settings := []string{"--drain-grace", "300ms"}
	if s.sticky {
		settings = append(settings, "--session.mode", "sticky")
	}
	o := demo.Options{Nodes: s.nodes, BasePort: ports.First, Store: s.store, Stderr: stderr, Settings: settings}
	return demo.During(ctx, o, func(c demo.Cluster) error {
		if s.sticky {
			return use(c.Sticky)
		}
		return use(c.Nonsticky)
	})
}
