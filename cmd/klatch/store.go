package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/backup"
	"klatch/internal/node"
	"klatch/store"
)

func newStore() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "store",
		Short:   "Back up, restore, recover, move, encrypt, check and measure the store",
		Example: "  klatch store backup klatch.backup\n  klatch store stat\n  klatch store copy sqlite:klatch-data/klatch.db postgres://klatch@db1/klatch",
		Args:    noArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newStoreBackup(), newStoreRestore(), newStoreCopy(), newStoreCheck(), newStoreStat(), newStoreRecover(), newStoreEncrypt())
	return cmd
}

func newStoreBackup() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Copy all records of the store into a file, while nodes run",
		Long: `Copy all records of the store into a file: sessions, users, documents, tenants and purges. Nodes go on working, and the file has the
records of one moment. An older backup with this name is replaced when the new one is complete.

If FILE is -, the backup goes to standard output, and is complete only if the exit code is 0.

If records of the store are damaged, the others are copied into FILE.incomplete, an older backup stays, and the exit code is 1.

The file shows all sessions, unless the nodes have a store-key-file. It has nothing to log in with. Couchbase has tools of its own for backups.`,
		Example: "  klatch store backup klatch.backup\n  klatch store backup --admin http://web1:7071 --token-file ops.token /backup/klatch.backup",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "-" {
				return client.streamBackup(cmd.Context(), cmd.OutOrStdout())
			}
			return client.backup(cmd.Context(), args[0], cmd.ErrOrStderr())
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

// backup copies the store of a node into a file. The file gets its name when it is complete.
func (c *nodeClient) backup(ctx context.Context, path string, report io.Writer) error {
	file, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*") // only its owner can read it
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	body, err := c.open(ctx, http.MethodGet, "/v1/store/backup", nil)
	if err != nil {
		return err
	}
	defer body.Close()
	copied := newProgress(report, "MB copied", 1<<20)
	if _, err := io.Copy(file, io.TeeReader(body, copied)); err != nil {
		return fmt.Errorf("the node has ended the copy, and its log says why: %w", err)
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	records, damage, err := backup.Check(file)
	if err != nil {
		return err
	}
	whole := path
	if damage != "" {
		path += ".incomplete" // an older backup may have the records that are damaged now
	}
	if err := errors.Join(file.Sync(), file.Close(), os.Rename(file.Name(), path)); err != nil {
		return err
	}
	if damage != "" {
		return fmt.Errorf("%s: the other %d records are in %s, which can be restored; a backup in %s stays as it is", damage, records, path, whole)
	}
	return c.print(fmt.Appendf(nil, `{"file":%q,"records":%d}`, path, records), func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%d records are in %s\n", records, path)
		return err
	})
}

// streamBackup copies the store of a node to out, and verifies the copy on the way.
func (c *nodeClient) streamBackup(ctx context.Context, out io.Writer) error {
	body, err := c.open(ctx, http.MethodGet, "/v1/store/backup", nil)
	if err != nil {
		return err
	}
	defer body.Close()
	records, damage, err := backup.Check(io.TeeReader(body, out))
	if err == nil && damage != "" {
		return fmt.Errorf("%s: the output has the other %d records, and can be restored", damage, records)
	}
	return err
}

// spool copies a stream into a temporary file, because a restore reads the backup twice. It uses the working
// directory, which is the only writable one in a container.
func spool(in io.Reader) (path string, err error) {
	file, err := os.CreateTemp(".", "klatch.backup.*")
	if err != nil {
		return "", err
	}
	_, err = io.Copy(file, in)
	if err = errors.Join(err, file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}

func newStoreRestore() *cobra.Command {
	var target oneStore
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Copy a backup into an empty store",
		Long: `Copy a backup into an empty store. It finds the store as klatch serve does: by --store, KLATCH_STORE or --config.
A damaged backup is refused before anything changes. If the command fails later, run it again.
If FILE is -, the backup comes from standard input, through a temporary file in the working directory.

Nodes that run on this store become ready when everything is back. Sessions are as they were at the time of the backup: users who have
logged out since then are logged in again, unless the idle time of their sessions has passed.`,
		Example: "  mv klatch-data/klatch.db klatch-data/klatch.db.old; klatch store restore klatch.backup\n  klatch store restore --store couchbase://db1/klatch --store-user klatch klatch.backup",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			config, err := target.config(cmd.Flags())
			if err != nil {
				return err
			}
			path := args[0]
			if path == "-" {
				if path, err = spool(cmd.InOrStdin()); err != nil {
					return err
				}
				defer os.Remove(path)
			}
			records, err := restore(cmd.Context(), config, path, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%d records are restored\n", records)
			return err
		},
	}
	target.addFlags(cmd.Flags())
	return cmd
}

func restore(ctx context.Context, config node.Config, path string, report io.Writer) (records int, err error) {
	keys, err := config.StoreKeys()
	if err != nil {
		return 0, err
	}
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	open := func(ctx context.Context) (store.Conn, error) { return node.OpenStore(ctx, config, zap.NewNop()) }
	restored := newProgress(report, "records restored", 1)
	return backup.Restore(ctx, open, keys, file, time.Now, func() { restored.add(1) })
}

// progress reports once a second how far a command is.
type progress struct {
	out   io.Writer
	what  string
	unit  int
	done  int
	shown time.Time
}

func newProgress(out io.Writer, what string, unit int) *progress {
	return &progress{out: out, what: what, unit: unit, shown: time.Now()}
}

func (p *progress) add(n int) {
	p.done += n
	if time.Since(p.shown) >= time.Second {
		p.shown = time.Now()
		fmt.Fprintf(p.out, "%d %s\n", p.done/p.unit, p.what)
	}
}

// Write implements io.Writer. It counts the bytes.
func (p *progress) Write(b []byte) (int, error) {
	p.add(len(b))
	return len(b), nil
}
