package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/module/backup/internal/archive"
	"klatch/proto"
	"klatch/store"
)

func newStoreBackup(schema config.Schema) *cobra.Command {
	target := cli.StoreTarget{Schema: schema}
	return target.Command(&cobra.Command{
		Use:   "backup FILE",
		Short: "Back up the store",
		Long: `Write a consistent snapshot of the store to a file: sessions, users, documents, Redis keys, tenants
and purges. Nodes keep serving. An existing FILE is replaced only if it is a backup, and only once the new one is
complete.

If FILE is -, the backup goes to standard output, and is complete only if the exit status is 0.

If some records are corrupt, the others go to FILE.incomplete, the older backup is kept, and the exit status is 1.

Without a store.key-file, the backup exposes all sessions and Redis keys. Redis keys may contain session cookies,
so the command warns about them.

If you name a store, the command reads that store itself instead of calling a node. Couchbase can be backed up
only this way, and only while no node runs; use cbbackupmgr otherwise.`,
		Example: `  klatch store backup klatch.backup
  klatch store backup --admin http://web1:7071 --token-file ops.token /backup/klatch.backup
  klatch store backup --store couchbase://db1/klatch --store.user klatch klatch.backup`,
		Args: cli.Arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		write := func(out io.Writer) error { return downloadBackup(ctx, &target.Client, out) }
		if target.Named() {
			write = func(out io.Writer) error { return writeBackup(ctx, &target, out) }
		}
		if args[0] == "-" {
			return streamBackup(&target.Client, write)
		}
		return saveBackup(&target.Client, args[0], write)
	})
}

// writeBackup writes a backup of the store that the operator has named.
func writeBackup(ctx context.Context, target *cli.StoreTarget, out io.Writer) error {
	cfg, err := target.Config(ctx)
	if err != nil {
		return err
	}
	opened, err := node.OpenExistingStore(ctx, cfg, zap.NewNop())
	if err != nil {
		return err
	}
	// Like a node that has lost its store, refuse to replace a good backup with an empty one.
	if _, err = opened.Get(ctx, proto.StoreIDKey(proto.DefaultTenant)); errors.Is(err, store.ErrNotFound) {
		err = fmt.Errorf("no node has used the store %s: check its URL", store.Redact(cfg.Store))
	} else if err == nil {
		_, err = archive.Write(ctx, opened, time.Now(), out)
	}
	return errors.Join(err, opened.Close())
}

// downloadBackup copies a backup from the node to out.
func downloadBackup(ctx context.Context, c *cli.Client, out io.Writer) error {
	body, err := c.Open(ctx, http.MethodGet, "/v1/store/backup", nil)
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err := io.Copy(out, body); err != nil {
		return fmt.Errorf("the backup was interrupted; if the node aborted it, see its log: %w", err)
	}
	return nil
}

// saveBackup writes a backup to a file, which is renamed to path only once it is complete.
func saveBackup(c *cli.Client, path string, write func(io.Writer) error) error {
	saved, summary, err := archive.Save(path, func(file io.Writer) error {
		return write(io.MultiWriter(file, cli.NewProgress(c.Notes, "MiB copied", 1<<20)))
	})
	if err != nil {
		return err
	}
	warnAbout(c, summary)
	if summary.Corruption != "" {
		return fmt.Errorf("%s: the other %d records are in %s, which can be restored; a backup in %s stays as it is",
			summary.Corruption, summary.Records, saved, path)
	}
	result := map[string]any{"file": path, "records": summary.Records}
	return c.Printf(result, "%d records are in %s\n", summary.Records, path)
}

// streamBackup writes a backup to standard output, verifying it on the fly.
func streamBackup(c *cli.Client, write func(io.Writer) error) error {
	reader, writer := io.Pipe()
	var writing errgroup.Group
	writing.Go(func() error {
		defer writer.Close()
		return write(writer)
	})
	summary, err := archive.Check(io.TeeReader(reader, c.Out))
	reader.CloseWithError(err)
	err = cmp.Or(writing.Wait(), err)
	warnAbout(c, summary)
	if err == nil && summary.Corruption != "" {
		return fmt.Errorf("%s: the output has the other %d records, and can be restored",
			summary.Corruption, summary.Records)
	}
	return err
}

func warnAbout(c *cli.Client, summary archive.Summary) {
	if summary.Warning != "" {
		fmt.Fprintln(c.Notes, "warning: "+summary.Warning)
	}
}
