package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/platform"
	"klatch/module/backup/internal/archive"
	"klatch/store"
)

func newStoreRestore(schema config.Schema) *cobra.Command {
	var restorer archive.Restorer
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a backup, while nodes run",
		Long: `Make the store hold the records of a backup. If FILE is -, it is read from standard input.

The store must be empty, unless you add --replace. Its records are then saved first, as a backup in the directory of
the store, or in the working directory if the store is a database server. Restore that file to undo the command.

A backup that is truncated, corrupt, forged or too large is refused before anything changes. If the command is
interrupted later, run it again. On Couchbase, stop all nodes first.

Nodes respond with 503 during the restore, and become ready by themselves afterwards. Sessions are as they were at the
time of the backup, but those that have been logged out or revoked in the replaced store stay so. An empty store, or
that of another cluster, has no record of logouts, so those users are logged in again.`,
		Example: `  klatch store restore --replace klatch.backup
  klatch store restore --replace --store cluster:/var/lib/klatch - < klatch.backup
  klatch store restore --store couchbase://db1/klatch --store.user klatch klatch.backup`,
		Args: cli.Arguments(1, 1),
	}
	cmd.Flags().BoolVar(&restorer.Replace, "replace", false,
		"save the records of the store to a file, and replace them")
	cmd.Flags().StringVar(&restorer.SaveTo, "save-to", "", "new `file` for the records that --replace replaces")
	cmd.Flags().BoolVar(&restorer.SkipCorrupt, "skip-corrupt", false,
		"leave out encrypted records that fail authentication, instead of failing")
	cmd.Flags().BoolVar(&restorer.UndoLogouts, "undo-logouts", false,
		"also restore the sessions that have been logged out or deleted since the backup")
	target := cli.StoreTarget{Schema: schema}
	return target.Command(cmd, func(ctx context.Context, args []string) error {
		if restorer.SaveTo != "" && !restorer.Replace {
			return cli.Usagef("--save-to needs --replace")
		}
		cfg, err := target.Config(ctx)
		if err != nil {
			return err
		}
		restored, err := restore(cmd, restorer, cfg, args[0])
		switch {
		case errors.Is(err, archive.ErrUnfinished):
			return fmt.Errorf("%w. To finish it, run: %s", err, replaceCommand(cmd, args[0]))
		case errors.Is(err, archive.ErrInUse):
			return fmt.Errorf("%w. To save its records to a file and replace them, run: %s",
				err, replaceCommand(cmd, args[0]))
		case err != nil:
			return err
		}
		url := node.LocateStore(&cfg).URL
		result := map[string]any{"store": url, "records": restored.Records, "loggedOut": restored.LoggedOut}
		return target.Printf(result, "%d records are restored in %s\n", restored.Records, url)
	})
}

func restore(cmd *cobra.Command, r archive.Restorer, cfg config.Config, path string) (_ archive.Restored, err error) {
	if r.Keys, err = cfg.StoreKeys(); err != nil {
		return archive.Restored{}, err
	}
	dir, _ := cfg.StoreDir()
	dir = cmp.Or(dir, ".") // the only writable directory in a container
	if r.SaveTo == "" {
		name := fmt.Sprintf("replaced-%s-%s.backup", time.Now().UTC().Format(archive.TimeFormat), rand.Text()[:4])
		r.SaveTo = filepath.Join(dir, name)
	}
	if r.SaveTo, err = filepath.Abs(r.SaveTo); err != nil {
		return archive.Restored{}, err
	}
	file, err := openSeekable(cmd.InOrStdin(), path, dir)
	if err != nil {
		return archive.Restored{}, err
	}
	defer file.Close()
	r.Open = func(ctx context.Context) (store.Conn, error) { return node.OpenStore(ctx, cfg, zap.NewNop()) }
	r.Written = cli.NewProgress(cmd.ErrOrStderr(), "records restored", 1).Step
	r.Say = func(text string) { fmt.Fprintln(cmd.ErrOrStderr(), text) }
	return r.Restore(cmd.Context(), file)
}

// openSeekable opens a backup so that it can be read twice. Standard input and pipes are spooled to an unlinked
// temporary file, which disappears even if the process is killed.
func openSeekable(in io.Reader, path, dir string) (*os.File, error) {
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			return file, nil
		}
		defer file.Close()
		if names, err := file.Readdirnames(0); err == nil { // a directory; list it, since containers have no ls
			names = slices.DeleteFunc(names, func(name string) bool { return filepath.Ext(name) != ".backup" })
			slices.Sort(names)
			return nil, cli.Usagef("%s is a directory: name one of its backups: %s", path, strings.Join(names, " "))
		}
		in = file
	}
	spool, err := os.CreateTemp(dir, "restore.*.tmp")
	if err != nil {
		if spool, err = os.CreateTemp(".", "restore.*.tmp"); err != nil { // the store may not exist yet
			return nil, err
		}
	}
	if err = os.Remove(spool.Name()); err == nil {
		_, err = io.Copy(spool, in)
	}
	if err == nil {
		_, err = spool.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(err, spool.Close())
	}
	return spool, nil
}

// replaceCommand returns the current command line, shell-quoted, with --replace added. It omits --save-to, whose file
// may exist by now, and --admin, because the flags name the node's store by now. Drivers reject URLs with passwords, so
// no flag contains a secret.
func replaceCommand(cmd *cobra.Command, path string) string {
	words := []string{"klatch store restore --replace"}
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if flag.Name != "replace" && flag.Name != "save-to" && flag.Name != "admin" {
			words = append(words, "--"+flag.Name+"="+platform.ShellQuote(flag.Value.String()))
		}
	})
	return strings.Join(append(words, platform.ShellQuote(path)), " ")
}
