package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
)

func newDrain() *cobra.Command {
	var client cli.Client
	cmd := &cobra.Command{
		Use:     "drain",
		Short:   "Drain a node and shut it down gracefully",
		Example: "  klatch drain --admin http://127.0.0.1:8012\n  klatch drain --now",
		Args:    cli.NoArguments,
	}
	now := cmd.Flags().Bool("now", false, "wait only for the requests in flight, not for load balancers")
	return client.Command(cmd, func(ctx context.Context, _ []string) error {
		return changeCluster(ctx, &client, fmt.Sprintf("drain?now=%t", *now), nil,
			"the node is leaving; its process will exit. Keep its data until the process has exited with status 0")
	})
}
