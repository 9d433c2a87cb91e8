package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/membership/identity"
	"klatch/internal/node"
)

func newStoreAccept() *cobra.Command {
	target := cli.StoreTarget{Schema: schema()}
	return target.Command(&cobra.Command{
		Use:   "accept",
		Short: "Continue with an empty store after the old one was lost",
		Long: `Make the nodes use the store as it is now, even if it is empty. If it does not exist, create it.

Nodes whose store is missing or empty report the problem store-lost, and respond with 503 until you put the store
back, restore a backup, or run this command. It deletes nothing, but users whose sessions are not in the store are
logged out. klatch status prints the command with the flags for your store.`,
		Example: "  klatch store accept --store postgres://klatch@db1/klatch",
		Args:    cli.NoArguments,
	}, func(ctx context.Context, _ []string) error {
		config, err := target.Config(ctx)
		if err != nil {
			return err
		}
		opened, err := node.OpenStore(ctx, config, zap.NewNop())
		if err != nil {
			return err
		}
		if err := errors.Join(identity.Accept(ctx, opened), opened.Close()); err != nil {
			return err
		}
		url := node.LocateStore(&config).URL
		return target.Printf(map[string]any{"store": url}, "Nodes now use %s as it is\n", url)
	})
}
