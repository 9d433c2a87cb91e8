package main

import (
	"errors"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/node"
	"klatch/server"
)

func newCheck() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "check",
		Short:   "Check a configuration",
		Example: "  klatch check config --config /etc/klatch.yaml",
	}, newCheckConfig())
}

func newCheckConfig() *cobra.Command {
	return cli.AddAllSettings(schema(), &cobra.Command{
		Use:   "config",
		Short: "Validate a node's configuration without starting it",
		Long: `Validate the settings of a node, the store's URL and credentials, and the files that they name.
Run it with the flags, environment, user and working directory of klatch serve.
The command lists all errors and then exits with status 2. It does not open the store or any port.`,
		Example: `  klatch check config --config /etc/klatch.yaml
  KLATCH_ADMIN=0.0.0.0:7071 klatch check config --api-tokens tokens`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := cli.ReadConfig(cmd, schema())
			if err != nil {
				return err
			}
			if err := bypassProxyForPeers(&cfg); err != nil {
				return err
			}
			servers := node.ServersOf(server.New(server.Options{Modules: modules()}))
			if err := errors.Join(node.Check(&cfg, servers), checkTraces(cmd.Context())); err != nil {
				return err
			}
			return cli.Printf(cmd, "the settings are valid; the store and the ports were not checked\n")
		},
	})
}
