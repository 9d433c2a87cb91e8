package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/cli/bulk"
	"klatch/internal/node"
)

func newStoreEncrypt() *cobra.Command {
	target := cli.StoreTarget{Schema: schema()}
	return target.Command(&cobra.Command{
		Use:   "encrypt",
		Short: "Encrypt all records with the first key of the key file, while nodes run",
		Long: `Encrypt all records with the first key of the key file, while nodes run. The other keys can then be
deleted. All nodes must have the same file. If it fails, run it again.`,
		Example: `  klatch store encrypt --store.key-file store.key
  klatch store encrypt --config /etc/klatch/klatch.yaml`,
		Args: cli.NoArguments,
	}, func(ctx context.Context, _ []string) error {
		config, err := target.Config(ctx)
		if err != nil {
			return err
		}
		if config.StoreKeyFile == "" {
			return cli.Usagef("name the key file of the nodes with --store.key-file")
		}
		keys, err := config.StoreKeys()
		if err != nil {
			return err
		}
		opened, err := node.OpenExistingStore(ctx, config, zap.NewNop())
		if err != nil {
			return err
		}
		read := cli.NewProgress(target.Notes, "records read", 1)
		written, err := bulk.Encrypt(ctx, opened, keys, read.Step)
		if err := errors.Join(err, opened.Close()); err != nil {
			return err
		}
		return target.Printf(map[string]any{"records": written}, "%d records were written again. "+
			"The store needs only the first key now; older backups still need theirs.\n", written)
	})
}
