package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/storage/backup"
)

func newStore() *cobra.Command {
	return parent(&cobra.Command{
		Use:   "store",
		Short: "Back up, restore, recover, encrypt, check and measure the store",
		Example: `  klatch store backup klatch.backup
  klatch store stat`,
	}, newStoreBackup(), newStoreRestore(), newStoreAccept(), newStoreCheck(),
		newStoreStat(), newStoreRecover(), newStoreEncrypt())
}

func newStoreBackup() *cobra.Command {
	var client nodeClient
	return client.command(&cobra.Command{
		Use:   "backup FILE",
		Short: "Back up the store while nodes run",
		Long: `Write a consistent snapshot of the store to a file: sessions, users, documents, Redis keys, tenants
and purges. Nodes keep serving. An existing FILE is replaced only if it is a backup, and only once the new one is
complete.

If FILE is -, the backup goes to standard output, and is complete only if the exit status is 0.

If some records are corrupt, the others go to FILE.incomplete, the older backup is kept, and the exit status is 1.

Without a store-key-file, the backup exposes all sessions and Redis keys. Redis keys may contain session cookies,
so the command warns about them. For Couchbase, use its own backup tools.`,
		Example: `  klatch store backup klatch.backup
  klatch store backup --admin http://web1:7071 --token-file ops.token /backup/klatch.backup`,
		Args: arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		if args[0] == "-" {
			return client.streamBackup(ctx)
		}
		return client.backup(ctx, args[0])
	})
}

// backup downloads a backup from the node. The file is renamed to path only once it is complete.
func (c *nodeClient) backup(ctx context.Context, path string) error {
	saved, summary, err := backup.Save(path, func(file io.Writer) error {
		body, err := c.open(ctx, http.MethodGet, "/v1/store/backup", nil)
		if err != nil {
			return err
		}
		defer body.Close()
		if _, err := io.Copy(file, io.TeeReader(body, newProgress(c.notes, "MB copied", 1<<20))); err != nil {
			return fmt.Errorf("the backup was interrupted; if the node aborted it, see its log: %w", err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.warnAbout(summary)
	if summary.Corruption != "" {
		return fmt.Errorf("%s: the other %d records are in %s, which can be restored; a backup in %s stays as it is",
			summary.Corruption, summary.Records, saved, path)
	}
	result := map[string]any{"file": path, "records": summary.Records}
	return c.printf(result, "%d records are in %s\n", summary.Records, path)
}

// streamBackup streams a backup from the node to standard output, verifying it on the fly.
func (c *nodeClient) streamBackup(ctx context.Context) error {
	body, err := c.open(ctx, http.MethodGet, "/v1/store/backup", nil)
	if err != nil {
		return err
	}
	defer body.Close()
	summary, err := backup.Check(io.TeeReader(body, c.out))
	c.warnAbout(summary)
	if err == nil && summary.Corruption != "" {
		return fmt.Errorf("%s: the output has the other %d records, and can be restored",
			summary.Corruption, summary.Records)
	}
	return err
}

func (c *nodeClient) warnAbout(summary backup.Summary) {
	if summary.Warning != "" {
		fmt.Fprintln(c.notes, "warning: "+summary.Warning)
	}
}

// progress adds n to a running count.
type progress func(n int)

// newProgress returns a progress that prints its count, divided by unit, at most once a second.
func newProgress(out io.Writer, what string, unit int) progress {
	done, shown := 0, time.Now()
	return func(n int) {
		done += n
		if time.Since(shown) >= time.Second {
			shown = time.Now()
			fmt.Fprintf(out, "%d %s\n", done/unit, what)
		}
	}
}

// step adds one to the count.
func (p progress) step() { p(1) }

// Write implements io.Writer by counting the bytes.
func (p progress) Write(b []byte) (int, error) {
	p(len(b))
	return len(b), nil
}
