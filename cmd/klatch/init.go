package main

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/secret"
	"klatch/store/embedded"
)

func newInit() *cobra.Command {
	var secretsDir string
	cmd := &cobra.Command{
		Use:   "init DIR [OTHER-DIR…]",
		Short: "Bootstrap a cluster with the embedded store",
		Long: `Bootstrap a cluster with the embedded store, which needs no database. Run the command once, on one
machine. It creates the cluster secret in DIR and prints the commands for the other machines. The first node that
starts with DIR creates the store.

With --secret-file, the cluster uses the secret in that file, which is created if it is missing.

The command is idempotent, so a script may run it at every start. If other nodes run on this machine, pass their
directories too: if any of them has been used, the cluster exists and nothing changes. This keeps a node that
has lost its data from bootstrapping a second cluster.

With --secrets-dir, the command first generates the secrets of a container deployment that are missing in that
directory: cluster_secret, the tokens admin_token, app_token and metrics_token with their hashes in api_tokens, and
grafana_password, store_password and couchbase_admin_password. To supply a value, set KLATCH_INIT_ and the name in
capitals, such as KLATCH_INIT_ADMIN_TOKEN; it replaces the file. Without DIR, the command writes only the secrets.`,
		Example: `  klatch init /var/lib/klatch
  klatch init --secret-file /run/secrets/klatch /data/n1 /data/n2 /data/n3`,
		Args: func(cmd *cobra.Command, args []string) error {
			if secretsDir != "" {
				return cli.Arguments(0, 64)(cmd, args)
			}
			return cli.Arguments(1, 64)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			config, err := cli.ReadConfig(cmd, schema())
			if err != nil {
				return err
			}
			if secretsDir != "" {
				if config.SecretFile != "" {
					return cli.Usagef("use either --secrets-dir or --secret-file (KLATCH_SECRET_FILE)")
				}
				config.SecretFile = filepath.Join(secretsDir, clusterSecretName)
				if err := provisionSecrets(secretsDir, os.Getenv, cmd.OutOrStdout()); err != nil || len(args) == 0 {
					return err
				}
			}
			dir, err := filepath.Abs(args[0])
			if err != nil {
				return err
			}
			created, err := embedded.Bootstrap(dir, config.SecretFile, args[1:]...)
			if err != nil {
				return err
			}
			title := "The cluster is bootstrapped."
			if !created {
				title = "The cluster exists already. Nothing has changed."
			}
			name, _ := os.Hostname() // only used in an example
			if config.SecretFile != "" {
				return cli.Printf(cmd, "%s\n", title)
			}
			return cli.Printf(cmd, `%s

To copy its secret to another machine, such as web2:
  ssh web2 mkdir -p %[2]s && scp %[3]s web2:%[3]s

To start a node, on each machine, with the names of all of them:
  klatch serve --store cluster:%[2]s --join %[4]s,web2,web3
`, title, dir, filepath.Join(dir, secret.FileName), cmp.Or(name, "web1"))
		},
	}
	cli.AddSomeSettings(cmd, "secret-file")
	cmd.Flags().StringVar(&secretsDir, "secrets-dir", "", "`directory` in which to generate missing secrets")
	return cmd
}
