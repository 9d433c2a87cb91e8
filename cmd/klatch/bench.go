package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"klatch/internal/bench/cache"
	"klatch/internal/bench/house"
	"klatch/internal/bench/proxy"
	"klatch/internal/bench/report"
	"klatch/internal/bench/sessions"
	"klatch/internal/bench/tenants"
)

func newBench() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "bench",
		Short:   "Measure a cluster, sessions and caches",
		Example: "  klatch bench sessions -h\n  klatch bench tenants\n  klatch bench cache --workload html",
		Args:    noArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentPreRun = outliveTerminal
	cmd.AddCommand(&cobra.Command{
		Use:                "sessions",
		Short:              "Load the test application through a balancer",
		Example:            "  klatch bench sessions -b http://127.0.0.1:8002 -t 16 -ct 2 -i 5 -ci 20 -a 20 -s 100 -ts 5",
		DisableFlagParsing: true, // the tool parses its own options, because pflag reads -ct as -c -t
		RunE: func(cmd *cobra.Command, args []string) error {
			if code := sessions.Main(cmd.Context(), release, args, cmd.OutOrStdout(), cmd.ErrOrStderr()); code != 0 {
				return exitCode(code)
			}
			return nil
		},
	}, newBenchTenants(), newBenchCache(), newBenchProxy(), newBenchHouse())
	return cmd
}

func newBenchTenants() *cobra.Command {
	options, full, output := tenants.Quick(), false, report.Output{}
	cmd := &cobra.Command{
		Use:   "tenants",
		Short: "Measure what many tenants and request handlers cost",
		Long: `Measure what many tenants and request handlers cost: requests per second over a grid of both, and how soon a tenant that is
added or removed is so on all nodes. The tool starts the nodes itself and leaves nothing behind. With -o json the report is
one object: {"cells":[{"tenants","handlers","threads","rps","p50_ms","p99_ms","baseline_rps",…}],"add_ms":{…},"remove_ms":{…},…}.`,
		Example: `  klatch bench tenants
  klatch bench tenants --full -o csv
  klatch bench tenants --tenants 1,10000 --handlers 0,100 --threads 4,16 --time 10s -o json`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if full {
				whole := tenants.Full()
				for name, take := range map[string]func(){
					"tenants": func() { options.Tenants = whole.Tenants }, "handlers": func() { options.Handlers = whole.Handlers },
					"threads": func() { options.Threads = whole.Threads }, "changes": func() { options.Changes = whole.Changes },
				} {
					if !cmd.Flags().Changed(name) {
						take()
					}
				}
			}
			return runBench(cmd, output, func() (tenants.Result, error) { return tenants.Run(cmd.Context(), options, cmd.ErrOrStderr()) })
		},
	}
	cmd.Flags().IntSliceVar(&options.Tenants, "tenants", options.Tenants, "`numbers` of tenants")
	cmd.Flags().IntSliceVar(&options.Handlers, "handlers", options.Handlers, "`numbers` of request handlers")
	cmd.Flags().IntSliceVar(&options.Threads, "threads", options.Threads, "`numbers` of clients at a time")
	cmd.Flags().DurationVar(&options.Time, "time", options.Time, "`time` for each cell of the grid")
	cmd.Flags().IntVar(&options.Changes, "changes", options.Changes, "`tenants` that are added and removed")
	cmd.Flags().BoolVar(&full, "full", false, "measure the whole grid: 72 cells")
	addReportFlags(cmd, &output)
	return cmd
}

func newBenchCache() *cobra.Command {
	var opts cache.Options
	var workloads []string
	var keep, objects int64
	var output report.Output
	cmd := &cobra.Command{
		Use:   "cache",
		Short: "Compare klatch with other HTTP caches",
		Long: `Starts caches on loopback, one after the other, in front of an origin of its own, and measures them with the same
requests: throughput, response time, hit ratios, processor time, memory and disk. About a minute per cache.

Caches: klatch, nginx, varnish, trafficserver; make tools installs the others.
Workloads: best-effort, html, image, download, mixed; besides, 1k and 64k are answers of one size, to compare hits alone.`,
		Example: `  klatch bench cache
  klatch bench cache --cache klatch,nginx --workload html,image -o csv
  klatch bench cache --workload 1k,64k --objects 16
  klatch bench cache --workload mixed --keep 256 --steady 30s --zipf 0.7`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, w := range workloads {
				opts.Workloads = append(opts.Workloads, cache.Workload(w))
			}
			opts.Keep, opts.Objects = keep<<20, objects<<20
			opts.Progress = func(what string) { fmt.Fprintln(cmd.ErrOrStderr(), what) }
			return runBench(cmd, output, func() (cache.Result, error) { return cache.Run(cmd.Context(), opts) })
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&opts.Caches, "cache", nil, "`names` of the caches (default: all that are installed)")
	flags.StringSliceVar(&workloads, "workload", nil, "`names` of the workloads (default: the first five)")
	flags.IntVar(&opts.Clients, "clients", 32, "`number` of connections in the steady phase")
	flags.Int64Var(&keep, "keep", 64, "`MiB` that each cache may keep")
	flags.Int64Var(&objects, "objects", 0, "`MiB` of all objects together (default: twice what a cache may keep)")
	flags.DurationVar(&opts.Steady, "steady", 0, "`time` of the steady phase (default 5s)")
	flags.DurationVar(&opts.Rising, "rising", 0, "`time` of the rising phase (default 4s)")
	flags.Float64Var(&opts.Exponent, "zipf", 0.9, "`exponent` of the objects' popularity")
	flags.Uint64Var(&opts.Seed, "seed", 1, "`number` that decides the objects and the requests")
	addReportFlags(cmd, &output)
	return cmd
}

func newBenchProxy() *cobra.Command {
	var opts proxy.Options
	var output report.Output
	cmd := &cobra.Command{
		Use:   "proxy",
		Short: "Measure caching proxies that gossip against one that is alone",
		Long: `Starts a database with the interface of CouchDB, one caching proxy and three that gossip, on loopback, and measures what
they cost a client, how soon a change at the origin reaches three devices of a user, and how they do under load. Some minutes.

make tools installs the database, which needs Node.js, beside the klatch binary.`,
		Example: "  klatch bench proxy\n  klatch bench proxy --clients 10,100 --requests 1000 -o csv",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			binary, err := os.Executable()
			if err != nil {
				return err
			}
			opts.Binaries = filepath.Dir(binary)
			opts.Progress = func(what string) { fmt.Fprintln(cmd.ErrOrStderr(), what) }
			return runBench(cmd, output, func() (proxy.Result, error) { return proxy.Run(cmd.Context(), opts) })
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&opts.Rounds, "rounds", 5, "`number` of rounds")
	flags.IntVar(&opts.Sequence, "sequence", 150, "`requests` of one client after the other")
	flags.IntVar(&opts.Changes, "changes", 200, "`number` of changes at the origin")
	flags.IntVar(&opts.Requests, "requests", 10_000, "`number` of requests under load")
	flags.IntSliceVar(&opts.Concurrency, "clients", []int{10, 50, 100, 250, 550}, "`numbers` of clients at once")
	addReportFlags(cmd, &output)
	return cmd
}

func newBenchHouse() *cobra.Command {
	var opts house.Options
	var full bool
	var output report.Output
	cmd := &cobra.Command{
		Use:   "house",
		Short: "Measure a casino on two servers, and kill one of them",
		Long: `Starts a casino on two servers, and measures its methods getPlayerName and readBalance in 48 combinations: 1, 4, 7 and 10
clients, replies without padding and of 256, 512 and 1024 bytes, pauses of 0, 20 and 40 ms. Each request is divided into the time of
the server, of the store, and of the rest. Six minutes.`,
		Example: `  klatch bench house
  klatch bench house -o json >calm.json
  klatch bench house --crash --compare calm.json --report crash.html`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if full {
				opts.PausedCalls = 5000
			}
			opts.Progress = func(what string) { fmt.Fprintln(cmd.ErrOrStderr(), what) }
			return runBench(cmd, output, func() (house.Result, error) { return house.Run(cmd.Context(), opts) })
		},
	}
	cmd.Flags().BoolVar(&opts.Crash, "crash", false, "kill one of the two servers in the middle of each run")
	cmd.Flags().BoolVar(&full, "full", false, "call each method 5000 times also with pauses, which takes two hours")
	addReportFlags(cmd, &output)
	cmd.AddCommand(&cobra.Command{
		Use:    "server FILE GOSSIP OTHER",
		Short:  "Run a server for klatch bench house",
		Hidden: true,
		Args:   arguments(3, 3),
		RunE:   func(_ *cobra.Command, args []string) error { return house.Serve(args) },
	})
	return cmd
}

func addReportFlags(cmd *cobra.Command, output *report.Output) {
	cmd.Flags().StringVarP(&output.Form, "output", "o", "text", "`form` of the report: text, csv or json")
	output.AddFlags(cmd.Flags())
}

// runBench runs a load tool and prints its report.
func runBench[R interface{ Report() report.Report }](cmd *cobra.Command, output report.Output, measure func() (R, error)) error {
	output.Version = release
	failed, err := report.Run(output, cmd.OutOrStdout(), measure)
	if err == nil && failed {
		return exitCode(exitFailed)
	}
	return err
}
