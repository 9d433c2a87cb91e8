package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"klatch"
	"klatch/demo/web"
	"klatch/internal/cli"
	"klatch/server"
)

// Command returns klatch demo. newServe returns the binary's serve command, and hasModule reports whether the binary
// has a module. preRun runs before the demo starts its nodes.
func Command(
	newServe func(server.Options) *cobra.Command, hasModule func(name string) bool,
	preRun func(*cobra.Command, []string),
) *cobra.Command {
	opts := Options{Redis: hasModule("redis"), Proxy: hasModule("proxy"), Console: hasModule("console")}
	var noVisitors bool
	var client Client
	var out cli.Printer
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a local three-node cluster with a demo application",
		Long: `Run a local cluster: node processes that share a store, behind a sticky and a non-sticky load balancer.
Each node serves a casino for browsers, and the test application at /app. Simulated visitors log in and fill
carts in the background. Ctrl-C stops everything and cleans up.

Ports, relative to --base-port: +0 control, +1 sticky, +2 non-sticky, +3 console and admin API of any running
node, +4 caching proxy. Node i uses +10i for its API, +10i+1 for its application, +10i+2 for its admin API,
+10i+3 for gossip, +10i+4 for Redis and +10i+5 for its proxy.

The nodes read KLATCH_* environment variables; see klatch serve --help.`,
		Example: `  klatch demo
  klatch demo --nodes 5 --dir /tmp/demo
  klatch demo --store cluster:
  KLATCH_SESSION_LOCKING=exclusive klatch demo
  klatch demo kill n2
  klatch demo add`,
		Args:   cli.NoArguments,
		PreRun: preRun,
	}
	cmd.PersistentFlags().IntVar(&client.BasePort, "base-port", DefaultBasePort, "first `port` of the demo")
	cmd.Flags().IntVar(&opts.Nodes, "nodes", 3, "`number` of nodes to start with")
	cmd.Flags().StringVar(&opts.Store, "store", "",
		"store `URL`, or cluster: for the embedded store (default: a SQLite file)")
	cmd.Flags().StringVar(&opts.Dir, "dir", "",
		"`directory` for the store and the logs, kept afterwards (default: a temporary one)")
	cmd.Flags().BoolVar(&noVisitors, "no-visitors", false, "simulate no visitors, as for a benchmark")
	cmd.AddCommand(nodeCommand(newServe, &client), out.Command(&cobra.Command{
		Use:     "add",
		Short:   "Restart a stopped node of a running demo, or add a new one",
		Example: "  klatch demo add",
		Args:    cli.NoArguments,
	}, func(ctx context.Context, _ []string) error {
		info, err := client.Add(ctx)
		if err != nil {
			return err
		}
		return out.Printf(info, "%s has joined: %s\n", info.Name, info.App)
	}), out.Command(&cobra.Command{
		Use:     "kill NAME",
		Short:   "Kill a node of a running demo to simulate a crash",
		Example: "  klatch demo kill n2",
		Args:    cli.Arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		if err := client.Kill(ctx, args[0]); err != nil {
			return err
		}
		return out.Printf(map[string]string{"killed": args[0]}, "%s was killed\n", args[0])
	}), out.Command(&cobra.Command{
		Use:     "nodes",
		Short:   "List the nodes of a running demo",
		Example: "  klatch demo nodes -o json",
		Args:    cli.NoArguments,
	}, func(ctx context.Context, _ []string) error {
		nodes, err := client.Nodes(ctx)
		if err != nil {
			return err
		}
		return out.Print(nodes, func(w io.Writer) {
			fmt.Fprintln(w, "NAME\tPID\tAPI\tAPP\tADMIN\tGOSSIP")
			for _, n := range nodes {
				fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\n", n.Name, n.PID, n.API, n.App, n.Admin, n.Gossip)
			}
		})
	}))
	return out.Command(cmd, func(ctx context.Context, _ []string) (err error) {
		if opts.Binary, err = os.Executable(); err != nil {
			return err
		}
		opts.BasePort = client.BasePort
		opts.Visitors = !noVisitors
		opts.JSON = out.Format == "json"
		opts.Stdout = out.Out
		return Run(ctx, opts)
	})
}

// nodeCommand returns the command that the demo runs for each node: klatch serve, with the casino as its site.
func nodeCommand(newServe func(server.Options) *cobra.Command, client *Client) *cobra.Command {
	cmd := newServe(server.Options{Site: func(n *klatch.Node) http.Handler {
		return web.Handler(n, ControlURL(client.BasePort))
	}})
	cmd.Use = "node"
	cmd.Short = "Run one node of the demo"
	cmd.Hidden = true
	return cmd
}

// Suggest improves the error for a refused connection with the address of the demo, if that is running.
func Suggest(ctx context.Context, running Client, err error) error {
	refused, ok := errors.AsType[cli.NoNodeError](err)
	if !ok {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if admin, ok := running.Admin(ctx); ok {
		return fmt.Errorf("no node is listening at %s: for the running klatch demo, use --admin %s", refused.URL, admin)
	}
	return err
}
