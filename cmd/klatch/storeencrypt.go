package main

import (
	"errors"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/node"
	"klatch/internal/storage/bulk"
)

func newStoreEncrypt() *cobra.Command {
	return cli.AddStoreFlags(&cobra.Command{
		Use:   "encrypt",
		Short: "Encrypt all records with the first key of the key file, while nodes run",
		Long: `Encrypt all records with the first key of the key file, while nodes run. The other keys can then be
deleted. All nodes must have the same file. The command finds the store and the file as klatch serve does: by flags,
the environment or --config. If it fails, run it again.`,
		Example: `  klatch store encrypt --store.key-file store.key
  klatch store encrypt --config /etc/klatch/klatch.yaml`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := cli.ReadConfig(cmd, schema())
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
			opened, err := node.OpenExistingStore(cmd.Context(), config, zap.NewNop())
			if err != nil {
				return err
			}
			read := cli.NewProgress(cmd.ErrOrStderr(), "records read", 1)
			written, err := bulk.Encrypt(cmd.Context(), opened, keys, read.Step)
			if err := errors.Join(err, opened.Close()); err != nil {
				return err
			}
			return cli.Printf(cmd, "%d records were written again. "+
				"The store needs only the first key now; older backups still need theirs.\n", written)
		},
	})
}
