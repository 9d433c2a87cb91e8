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
	var secretsDir, appDir, kubernetesSecret string
	var certs certFlags
	cmd := &cobra.Command{
		Use:   "init DIR [OTHER-DIR…]",
		Short: "Bootstrap the embedded store, or create secrets and certificates",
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
capitals, such as KLATCH_INIT_ADMIN_TOKEN; it replaces the file.

With --cert, the command first creates a certificate authority (CA) in --ca-dir, unless one is there. In --certs-dir,
it writes ca.pem for the clients, and NAME.pem and NAME.key for each --cert, where NAME is the first in the list.
A certificate is valid for a year, for its names and for loopback. Repeat the command to add a node, to change names,
or to renew the certificates that expire within 90 days. It never replaces a key.

With --app-dir, the command copies what an application needs to that directory: app_token and, with --cert, ca.pem.
Mount it in the application's containers. They may run as any user, so only the directory protects these files.

Without DIR, the command writes only secrets and certificates, which work with any store.

With --kubernetes-secret, the command only creates that Secret in the namespace of the pod that it runs in, with a
random cluster secret and tokens. It never changes an existing Secret. The Helm chart runs it.`,
		Example: `  klatch init /var/lib/klatch
  klatch init --secret-file /run/secrets/klatch /data/n1 /data/n2 /data/n3
  klatch init --ca-dir ca --certs-dir certs --cert web1,10.0.0.1 --cert web2,10.0.0.2`,
		Args: func(cmd *cobra.Command, args []string) error {
			if kubernetesSecret != "" {
				if len(args) > 0 || cmd.Flags().NFlag() > 1 {
					return cli.Usagef("--kubernetes-secret takes no directory and no other flag")
				}
				return nil
			}
			if secretsDir != "" || certs.given() {
				return cli.Arguments(0, 64)(cmd, args)
			}
			return cli.Arguments(1, 64)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if kubernetesSecret != "" {
				return initKubernetesSecret(cmd, kubernetesSecret)
			}
			config, err := cli.ReadConfig(cmd, schema())
			if err != nil {
				return err
			}
			if secretsDir != "" && config.SecretFile != "" {
				return cli.Usagef("use either --secrets-dir or --secret-file (KLATCH_SECRET_FILE)")
			}
			if len(args) == 0 && cmd.Flags().Changed("secret-file") {
				return cli.Usagef("--secret-file needs DIR, the directory of the embedded store")
			}
			if err := checkAppDir(appDir, secretsDir, append([]string{certs.certsDir}, args...)); err != nil {
				return err
			}
			if err := certs.provision(append([]string{secretsDir, appDir}, args...), cmd.OutOrStdout()); err != nil {
				return err
			}
			if secretsDir != "" {
				config.SecretFile = filepath.Join(secretsDir, clusterSecretName)
				if err := provisionSecrets(secretsDir, os.Getenv, cmd.OutOrStdout()); err != nil {
					return err
				}
			}
			if err := provisionAppDir(appDir, secretsDir, certs.certsDir); err != nil {
				return err
			}
			if len(args) == 0 {
				return nil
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
	cmd.Flags().StringVar(&appDir, "app-dir", "", "`directory` for copies of only app_token and ca.pem")
	cmd.Flags().StringVar(&kubernetesSecret, "kubernetes-secret", "", "`name` of a Secret to create if it is missing")
	certs.add(cmd.Flags())
	return cmd
}
