package main

import (
	"errors"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/node"
	"klatch/internal/storage/identity"
	"klatch/store"
)

func newStoreAccept() *cobra.Command {
	return cli.AddStoreFlags(&cobra.Command{
		Use:   "accept",
		Short: "Continue with an empty store after the old one was lost",
		Long: `Make the nodes use the store as it is now, even if it is empty. If it does not exist, create it. The
command finds the store as klatch serve does: by --store, KLATCH_STORE or --config.

Nodes whose store is missing or empty report the problem store-lost, and respond with 503 until you put the store
back, restore a backup, or run this command. It deletes nothing, but users whose sessions are not in the store are
logged out.`,
		Example: "  klatch store accept\n  klatch store accept --store postgres://klatch@db1/klatch",
		Args:    cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := cli.NodesConfig(cmd, schema())
			if err != nil {
				return err
			}
			opened, err := node.OpenStore(cmd.Context(), config, zap.NewNop())
			if err != nil {
				return err
			}
			if err := errors.Join(identity.Accept(cmd.Context(), opened), opened.Close()); err != nil {
				return err
			}
			return cli.Printf(cmd, "Nodes now use %s as it is\n", store.Redact(config.Store))
		},
	})
}
