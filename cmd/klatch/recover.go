package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/platform"
	"klatch/proto"
	"klatch/store/embedded"
)

func newStoreRecover() *cobra.Command {
	var yes, empty bool
	cmd := &cobra.Command{
		Use:   "recover DIR",
		Short: "Recover the embedded store after a permanent loss of quorum",
		Long: `Rebuild the embedded store from this machine's data after a majority of the voters is permanently
lost. DIR is the directory of --store cluster:DIR. Stop the node first, run the command as the node's user, then
start the node.

If the lost machines can return in time, wait for them instead: then no write is lost.
If several machines survive, use the one that shows the highest number of changes. The others rejoin automatically.
If the command fails or is interrupted, run it again.`,
		Example: "  klatch store recover /var/lib/klatch\n  klatch store recover --yes /var/lib/klatch",
		Args:    cli.Arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			config, err := cli.ReadConfig(cmd, schema())
			if err != nil {
				return err
			}
			dir := strings.TrimPrefix(args[0], "cluster:")
			if empty {
				return recoverEmpty(cmd, dir, config.SecretFile)
			}
			recovery, err := embedded.PlanRecovery(cmd.Context(), dir, config.SecretFile)
			if err != nil {
				return err
			}
			out := cmd.ErrOrStderr()
			explain(out, recovery)
			if !yes && !confirmed(cmd.InOrStdin(), out) {
				return errors.New("nothing has changed")
			}
			if err := recovery.Run(cmd.Context(), proto.StoreIDKey(proto.DefaultTenant), zap.NewNop()); err != nil {
				return fmt.Errorf("%w: correct this, then run the command again", err)
			}
			return cli.Printf(cmd, "This machine has a new store now. Start klatch here as before. "+
				"New or emptied machines join it.\nThe previous data is in %s.\n", filepath.Join(dir, "etcd.old"))
		},
	}
	cli.AddSomeSettings(cmd, "secret-file")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&empty, "empty", false,
		"if no node has intact data: move the corrupt data aside, and start with an empty store")
	return cmd
}

func recoverEmpty(cmd *cobra.Command, dir string, file string) error {
	old, err := embedded.RecoverEmpty(cmd.Context(), dir, file)
	if err != nil {
		return err
	}
	return cli.Printf(cmd, "Any previous data is now in %s. Start klatch here as before: it has an "+
		"empty store, which the other nodes join. Then run klatch store restore --replace --store %s FILE.\n",
		old, platform.ShellQuote("cluster:"+dir))
}

// explain describes the recovery and what data may be lost.
func explain(w io.Writer, r *embedded.Recovery) {
	fmt.Fprintf(w, "This machine has changes 1 to %d. Later ones are lost. If other machines survive, "+
		"recover on the one with the highest number.\n", r.Changes)
	if r.Corruption != nil {
		fmt.Fprintf(w, "Warning: %v.\nRecords may be missing or wrong. Prefer a node with intact data, or a backup.\n",
			r.Corruption)
	}
	if len(r.Lost) > 0 {
		fmt.Fprintf(w, `These nodes are unreachable and will be removed from the store: %s.
Keep their machines off until they can reach this one. Otherwise they may form a second cluster with their old data.
`, strings.Join(r.Lost, ", "))
	}
}

// confirmed prompts for confirmation and reports whether the user typed "yes".
func confirmed(in io.Reader, out io.Writer) bool {
	fmt.Fprint(out, "Type yes to continue: ")
	line, _ := bufio.NewReader(in).ReadString('\n') // empty input means no
	return strings.TrimSpace(line) == "yes"
}
