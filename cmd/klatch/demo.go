package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"klatch"
	"klatch/internal/demo"
	"klatch/internal/demo/web"
	"klatch/server"
)

func newDemo() *cobra.Command {
	opts := demo.Options{}
	var output string
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a local three-node cluster with a demo application",
		Long: `Run a local cluster: node processes that share a store, behind a sticky and a non-sticky load balancer.
Each node serves a casino for browsers, and the test application at /app. Ctrl-C stops everything and cleans up.

Ports, relative to --base-port: +0 control, +1 sticky, +2 non-sticky, +3 console and admin API of any running
node. Node i uses +10i for its API, +10i+1 for its application, +10i+2 for its admin API, +10i+3 for gossip and
+10i+4 for Redis.

The nodes read KLATCH_* environment variables; see klatch serve --help.`,
		Example: `  klatch demo
  klatch demo --nodes 5 --dir /tmp/demo
  klatch demo --store cluster:
  KLATCH_SESSION_LOCKING=exclusive klatch demo
  klatch demo kill n2
  klatch demo add`,
		Args:   noArguments,
		PreRun: outliveTerminal,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if output != "text" && output != "json" {
				return usageError{fmt.Errorf("-o %q: use text or json", output)}
			}
			binary, err := os.Executable()
			if err != nil {
				return err
			}
			opts.Binary, opts.JSON, opts.Stdout = binary, output == "json", cmd.OutOrStdout()
			return demo.Run(cmd.Context(), opts)
		},
	}
	client := demo.Client{}
	cmd.PersistentFlags().IntVar(&opts.BasePort, "base-port", demo.DefaultBasePort, "first `port` of the demo")
	cmd.PersistentFlags().StringVarP(&output, "output", "o", "text", "output `format`: text or json")
	cmd.Flags().IntVar(&opts.Nodes, "nodes", 3, "`number` of nodes to start with")
	cmd.Flags().StringVar(&opts.Store, "store", "",
		"store `URL`, or cluster: for the embedded store (default: a SQLite file)")
	cmd.Flags().StringVar(&opts.Dir, "dir", "",
		"`directory` for the store and the logs, kept afterwards (default: a temporary one)")

	steer := func(use, short, example string, least, most int,
		run func(cmd *cobra.Command, args []string) (any, func(io.Writer), error)) *cobra.Command {
		return &cobra.Command{
			Use: use, Short: short, Example: "  klatch demo " + example, Args: arguments(least, most),
			RunE: func(cmd *cobra.Command, args []string) error {
				client.BasePort = opts.BasePort
				result, text, err := run(cmd, args)
				if err != nil {
					return err
				}
				if output == "json" {
					return json.NewEncoder(cmd.OutOrStdout()).Encode(result)
				}
				table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
				text(table)
				return table.Flush()
			},
		}
	}
	cmd.AddCommand(
		newDemoNode(&opts),
		steer("add", "Restart a stopped node of a running demo, or add a new one", "add", 0, 0,
			func(cmd *cobra.Command, _ []string) (any, func(io.Writer), error) {
				info, err := client.Add(cmd.Context())
				return info, func(w io.Writer) { fmt.Fprintf(w, "%s has joined: %s\n", info.Name, info.App) }, err
			}),
		steer("kill NAME", "Kill a node of a running demo to simulate a crash", "kill n2", 1, 1,
			func(cmd *cobra.Command, args []string) (any, func(io.Writer), error) {
				err := client.Kill(cmd.Context(), args[0])
				return map[string]string{"killed": args[0]}, func(w io.Writer) {
					fmt.Fprintf(w, "%s was killed\n", args[0])
				}, err
			}),
		steer("nodes", "List the nodes of a running demo", "nodes -o json", 0, 0,
			func(cmd *cobra.Command, _ []string) (any, func(io.Writer), error) {
				nodes, err := client.Nodes(cmd.Context())
				return nodes, func(w io.Writer) {
					fmt.Fprintln(w, "NAME\tPID\tAPI\tAPP\tADMIN\tGOSSIP")
					for _, n := range nodes {
						fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\n", n.Name, n.PID, n.API, n.App, n.Admin, n.Gossip)
					}
				}, err
			}),
	)
	return cmd
}

// newDemoNode returns the command that the demo runs for each node: klatch serve, with the casino as its site.
func newDemoNode(opts *demo.Options) *cobra.Command {
	cmd := newServe(server.Options{Site: func(n *klatch.Node) http.Handler {
		return web.Handler(n, demo.ControlURL(opts.BasePort))
	}})
	cmd.Use, cmd.Short, cmd.Hidden = "node", "Run one node of the demo", true
	return cmd
}
