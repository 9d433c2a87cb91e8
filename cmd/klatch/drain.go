package main

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
)

func newDrain() *cobra.Command {
	var client cli.Client
	cmd := &cobra.Command{
		Use:     "drain [NODE]",
		Short:   "Drain a node and shut it down gracefully",
		Long:    "Drain the member named NODE, or else the node at --admin, and shut it down gracefully.",
		Example: "  klatch drain n4\n  klatch drain --admin http://127.0.0.1:8012\n  klatch drain --now",
		Args:    cli.Arguments(0, 1),
	}
	now := cmd.Flags().Bool("now", false, "wait only for the requests in flight, not for load balancers")
	return client.Command(cmd, func(ctx context.Context, args []string) error {
		query := url.Values{"node": args, "now": {strconv.FormatBool(*now)}}
		var result struct{ Node string }
		text, err := client.Call(ctx, http.MethodPost, "/v1/cluster/drain?"+query.Encode(), nil, &result)
		if err != nil {
			return err
		}
		return client.Printf(text, "node %s is leaving; its process will exit. "+
			"Keep its data until the process has exited with status 0\n", result.Node)
	})
}
