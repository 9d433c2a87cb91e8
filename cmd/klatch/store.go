package main

import (
	"github.com/spf13/cobra"

	"klatch/internal/cli"
)

func newStore() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:   "store",
		Short: "Maintain and inspect the store",
		Example: `  klatch store check
  klatch store stat`,
	}, newStoreAccept(), newStoreCheck(), newStoreStat(), newStoreRecover(), newStoreEncrypt())
}
