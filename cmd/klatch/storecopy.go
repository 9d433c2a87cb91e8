package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"klatch/internal/node"
	"klatch/internal/storage/backup"
	"klatch/internal/storage/encryption"
	"klatch/store"
)

func newStoreCopy() *cobra.Command {
	var stores twoStores
	var finish, skipCorrupt bool
	cmd := &cobra.Command{
		Use:   "copy FROM TO",
		Short: "Migrate to another store while nodes run",
		Long: `Copy all records, with their versions and deadlines, to an empty store. FROM and TO are store URLs.
To migrate:

  1. klatch store copy FROM TO
     Nodes keep using the old store. If the command is interrupted, run it again: it copies only the differences.
  2. Restart one node with --store=TO. It stays not ready, so load balancers use the others.
  3. klatch store copy --finish FROM TO
     All nodes stop using the old store, the last writes are copied, and the stores are compared. Clients get 503
     for a few seconds. Then the node of step 2 becomes ready.
  4. Restart the other nodes with --store=TO.

Without step 2, clients get 503 until step 4. No acknowledged write is lost. If --finish fails or is interrupted,
nodes resume with the old store. To migrate back later, copy in the other direction, which overwrites old records.

Without --secret-file, nodes generate a new cluster secret if FROM or TO is PostgreSQL, etcd or Couchbase.
If TO is SQLite, they otherwise copy the secret file from the default location for FROM when they start.

With --store-key-file, encrypted records are authenticated before they are copied.

Restart Go programs that embed a node during step 3, with the new store. The command lists them.`,
		Example: `  klatch store copy sqlite:/var/lib/klatch/klatch.db postgres://klatch@db1/klatch ` +
			`--to-password-file db.password
  klatch store copy --finish sqlite:/var/lib/klatch/klatch.db postgres://klatch@db1/klatch ` +
			`--to-password-file db.password`,
		Args: arguments(2, 2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx := cmd.Context()
			config, err := readConfig(cmd)
			if err != nil {
				return err
			}
			var keys encryption.Keys
			if config.StoreKeyFile != "" {
				if keys, err = config.StoreKeys(); err != nil {
					return err
				}
			}
			from, to, err := stores.open(cmd, args, node.OpenStore)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, from.Close(), to.Close()) }()
			read := newProgress(cmd.ErrOrStderr(), "records read", 1)
			c := backup.Copier{
				From: from, To: to, Keys: keys, SkipCorrupt: skipCorrupt,
				Read: read.step,
				Say:  func(text string) { fmt.Fprintln(cmd.ErrOrStderr(), text) },
			}
			step := c.Copy
			if finish {
				step = c.Finish
			}
			if err := step(ctx); err != nil {
				return err
			}
			config.Store = args[0]
			if err := node.RecordSecretFile(ctx, &config, to); err != nil {
				return err
			}
			if !finish {
				return printf(cmd, "Nodes still use the old store. To move them, "+
					"start one with --store=%s, and run this command again with --finish\n", store.Redact(args[1]))
			}
			return printf(cmd, "The new store has everything. Start all nodes with --store=%s\n",
				store.Redact(args[1]))
		},
	}
	stores.addFlags(cmd)
	cmd.Flags().BoolVar(&finish, "finish", false, "cut over: stop using the old store and copy the last writes")
	cmd.Flags().BoolVar(&skipCorrupt, "skip-corrupt", false, skipCorruptHelp)
	return cmd
}
