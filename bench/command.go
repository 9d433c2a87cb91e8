// Package bench implements klatch bench. Each benchmark is a package in internal. The end-to-end tests share loadgen,
// which generates load, and launch, which starts servers.
//
// The packages in this directory are parts of a program. Their API may change in any release.
package bench

import (
	"errors"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"klatch/bench/internal/cache"
	"klatch/bench/internal/house"
	"klatch/bench/internal/proxy"
	"klatch/bench/internal/report"
	"klatch/bench/internal/sessions"
	"klatch/bench/internal/tenants"
	"klatch/internal/cli"
	"klatch/internal/clock"
	"klatch/internal/loadgen"
)

// Command returns klatch bench. Its reports name release as the version of klatch. preRun runs before each benchmark.
func Command(release string, preRun func(*cobra.Command, []string)) *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "bench",
		Short:   "Benchmark sessions, caches and tenants",
		Example: "  klatch bench sessions -h\n  klatch bench tenants\n  klatch bench cache --workload html",

		PersistentPreRun: preRun,
	}, &cobra.Command{
		Use:                "sessions",
		Short:              "Load the test application through a balancer",
		Example:            "  klatch bench sessions -b http://127.0.0.1:8002 -t 16 -ct 2 -i 5 -ci 20 -ts 5",
		DisableFlagParsing: true, // pflag would parse -ct as -c -t
		RunE: func(cmd *cobra.Command, args []string) error {
			return commandError(sessions.Main(cmd.Context(), release, args, cmd.OutOrStdout(), cmd.ErrOrStderr()))
		},
	}, newTenants(release), newCache(release), newProxy(release), newHouse(release))
}

func newTenants(release string) *cobra.Command {
	var o tenants.Options
	var full bool
	cmd := &cobra.Command{
		Use:   "tenants",
		Short: "Measure the cost of many tenants and request handlers",
		Long: `Measures throughput over a grid of tenant and request handler counts, and how quickly an added or removed
tenant propagates to all nodes. The benchmark starts its own nodes and leaves nothing behind. With -o json, the report
is one object: {"cells":[{"tenants","handlers","threads","rps","p50_ms","p99_ms","baseline_rps",…}],"add_ms":{…},…}.`,
		Example: `  klatch bench tenants
  klatch bench tenants --full -o csv
  klatch bench tenants --tenants 1,10000 --handlers 0,100 --threads 4,16 --time 10s -o json`,
	}
	flags := cmd.Flags()
	flags.IntSliceVar(&o.Tenants, "tenants", []int{1, 100, 10_000}, "`numbers` of tenants")
	flags.IntSliceVar(&o.Handlers, "handlers", []int{0, 100}, "`numbers` of request handlers")
	flags.IntSliceVar(&o.Threads, "threads", []int{4}, "`numbers` of concurrent clients")
	flags.Var(clock.NewDurationFlag(&o.Time, 2*time.Second), "time", "`duration` of each cell of the grid")
	flags.IntVar(&o.Changes, "changes", 50, "`number` of tenants to add and remove")
	flags.BoolVar(&full, "full", false, "measure the whole grid of 72 cells")
	return benchmark(cmd, release, func(r *loadgen.Runner, result *tenants.Result) {
		for name, value := range map[string]string{
			"tenants": "1,10,50,100,1000,10000", "handlers": "0,10,50,100", "threads": "1,4,16", "changes": "200",
		} {
			if full && !flags.Changed(name) {
				_ = flags.Set(name, value) // cannot fail
			}
		}
		o.Measure(r, result)
	})
}

func newCache(release string) *cobra.Command {
	var o cache.Options
	cmd := &cobra.Command{
		Use:   "cache",
		Short: "Compare klatch with other HTTP caches",
		Long: `Starts each cache in turn on loopback, in front of a built-in origin, and sends it the same requests.
Measures throughput, latency, hit ratios, CPU time, memory and disk usage. Takes about a minute per cache.

Caches: klatch, nginx, varnish, trafficserver; make tools installs the last three.
Workloads: best-effort, html, image, download, mixed. 1k and 64k have objects of one size, to compare hits alone.`,
		Example: `  klatch bench cache
  klatch bench cache --cache klatch,nginx --workload html,image -o csv
  klatch bench cache --workload 1k,64k --objects 16
  klatch bench cache --workload mixed --keep 256 --steady 30s --zipf 0.7`,
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&o.Caches, "cache", nil, "`names` of the caches (default: all that are installed)")
	flags.StringSliceVar(&o.Workloads, "workload", nil, "`names` of the workloads (default: the first five)")
	flags.IntVar(&o.Clients, "clients", 32, "`number` of connections in the steady phase")
	flags.Int64Var(&o.Capacity, "keep", 64, "capacity of each cache in `MiB`")
	flags.Int64Var(&o.Objects, "objects", 0, "total size of the objects in `MiB` (default: twice --keep)")
	flags.Var(clock.NewDurationFlag(&o.Steady, 5*time.Second), "steady", "`duration` of the steady phase")
	flags.Var(clock.NewDurationFlag(&o.Rising, 4*time.Second), "rising", "`duration` of the rising phase")
	flags.Float64Var(&o.Exponent, "zipf", 0.9, "Zipf `exponent` of the objects' popularity")
	flags.Uint64Var(&o.Seed, "seed", 1, "`seed` for the objects and the requests")
	return benchmark(cmd, release, o.Measure)
}

func newProxy(release string) *cobra.Command {
	var o proxy.Options
	cmd := &cobra.Command{
		Use:   "proxy",
		Short: "Compare gossiping caching proxies with a standalone one",
		Long: `Starts a CouchDB-compatible database, a standalone caching proxy and a cluster of three, all on loopback.
Measures client latency, how quickly a change at the origin reaches a user's three devices, and behavior under load.
Takes a few minutes.

make tools installs the database beside the klatch binary. It requires Node.js.`,
		Example: "  klatch bench proxy\n  klatch bench proxy --clients 10,100 --requests 1000 -o csv",
	}
	flags := cmd.Flags()
	flags.IntVar(&o.Rounds, "rounds", 5, "`number` of rounds")
	flags.IntVar(&o.Sequence, "sequence", 150, "`number` of sequential requests by a single client")
	flags.IntVar(&o.Changes, "changes", 200, "`number` of changes at the origin")
	flags.IntVar(&o.Requests, "requests", 10_000, "`number` of requests under load")
	flags.IntSliceVar(&o.Concurrency, "clients", []int{10, 50, 100, 250, 550}, "`numbers` of concurrent clients")
	return benchmark(cmd, release, func(r *loadgen.Runner, result *proxy.Result) {
		binary, err := os.Executable()
		r.Check(err)
		o.Binaries = filepath.Dir(binary)
		o.Measure(r, result)
	})
}

func newHouse(release string) *cobra.Command {
	o, full := house.Defaults(), false
	cmd := &cobra.Command{
		Use:   "house",
		Short: "Measure a casino on two servers, optionally killing one",
		Long: `Starts a casino on two servers, and measures its methods getPlayerName and readBalance in 48
combinations: 1, 4, 7 and 10 clients; replies without padding and of 256, 512 and 1024 bytes; pauses of 0, 20 and 40 ms.
Each request's latency is split into server time, store time and the remainder. Takes six minutes.`,
		Example: `  klatch bench house
  klatch bench house -o json >calm.json
  klatch bench house --crash --compare calm.json --report crash.html`,
	}
	cmd.Flags().BoolVar(&o.Crash, "crash", false, "kill one of the two servers halfway through each run")
	cmd.Flags().BoolVar(&full, "full", false, "call each method 5000 times even with pauses, which takes two hours")
	cmd.AddCommand(&cobra.Command{
		Use:    "server FILE ADDRESS GOSSIP SEED",
		Short:  "Run a server for klatch bench house",
		Hidden: true,
		Args:   cli.Arguments(4, 4),
		RunE:   func(_ *cobra.Command, args []string) error { return house.Serve(args[0], args[1], args[2], args[3]) },
	})
	return benchmark(cmd, release, func(r *loadgen.Runner, result *house.Result) {
		if full {
			o.PausedCalls = o.Calls
		}
		o.Measure(r, result)
	})
}

// benchmark makes cmd run measure and print its report.
func benchmark[R report.Result](cmd *cobra.Command, release string, measure func(*loadgen.Runner, *R)) *cobra.Command {
	output := report.Output{Version: release}
	cmd.Flags().StringVarP(&output.Format, "output", "o", "text", "`format` of the report: text, csv or json")
	output.AddFlags(cmd.Flags())
	cmd.Args = cli.NoArguments
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		logf := log.New(cmd.ErrOrStderr(), "", 0).Printf
		run := func() (R, error) { return loadgen.Run(cmd.Context(), logf, measure) }
		return commandError(report.Run(output, cmd.OutOrStdout(), run))
	}
	return cmd
}

// commandError converts the results of [report.Run] to the error of a command.
func commandError(failed bool, err error) error {
	switch {
	case errors.Is(err, loadgen.ErrOptions):
		return cli.Usagef("%w", err)
	case err == nil && failed:
		return cli.ErrReported
	}
	return err
}
