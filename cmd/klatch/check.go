package main

import (
	"github.com/spf13/cobra"

	"klatch/internal/node"
	"klatch/server"
)

func newCheck() *cobra.Command {
	return parent(&cobra.Command{
		Use:     "check",
		Short:   "Check a configuration",
		Example: "  klatch check config --config /etc/klatch.yaml",
	}, newCheckConfig())
}

func newCheckConfig() *cobra.Command {
	return addAllSettings(&cobra.Command{
		Use:   "config",
		Short: "Validate a node's configuration without starting it",
		Long: `Validate the settings of a node and the files that they name. Pass the settings as for klatch serve.
If the node would not start, the command lists all errors and exits with status 2.`,
		Example: `  klatch check config --config /etc/klatch.yaml
  KLATCH_PROXY=0.0.0.0:80 klatch check config --origin http://127.0.0.1:3000`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := readConfig(cmd)
			if err != nil {
				return err
			}
			if err := node.Check(&cfg, node.ServersOf(server.New(server.Options{Modules: modules()}))); err != nil {
				return err
			}
			return printf(cmd, "a node can start with these settings\n")
		},
	})
}
