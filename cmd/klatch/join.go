package main

import (
	"context"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
)

func newJoin() *cobra.Command {
	var client cli.Client
	return client.Command(&cobra.Command{
		Use:     "join ADDRESS…",
		Short:   "Join a node to peers, given their gossip addresses",
		Example: "  klatch join 10.0.0.2:7946",
		Args:    cli.Arguments(1, 64),
	}, func(ctx context.Context, args []string) error {
		body := map[string]any{"addresses": args}
		return changeCluster(ctx, &client, "join", body, "joined; klatch members shows the cluster")
	})
}
