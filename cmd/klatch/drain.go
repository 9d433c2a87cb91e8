package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
)

func newDrain() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:     "drain",
		Short:   "Drain a node and shut it down gracefully",
		Example: "  klatch drain --admin http://127.0.0.1:8012\n  klatch drain --now",
		Args:    noArguments,
	}
	now := cmd.Flags().Bool("now", false, "wait only for the requests in flight, not for load balancers")
	return client.command(cmd, func(ctx context.Context, _ []string) error {
		return client.changeCluster(ctx, fmt.Sprintf("drain?now=%t", *now), nil,
			"the node is leaving; its process will exit. Keep its data until the process has exited with status 0")
	})
}
