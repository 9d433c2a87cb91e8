package main

import (
	"context"
	"fmt"
	"net/http"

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
		var result struct{ Joined int }
		text, err := client.Call(ctx, http.MethodPost, "/v1/cluster/join", body, &result)
		if err != nil {
			return err
		}
		done := "joined"
		if result.Joined < len(args) {
			done = fmt.Sprintf("joined only %d of the %d addresses", result.Joined, len(args))
		}
		return client.Printf(text, "%s; klatch members shows the cluster\n", done)
	})
}
