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
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Back up, restore, recover, move, encrypt, check and measure the store",
		Example: "  klatch store backup klatch.backup\n  klatch store stat\n  klatch store copy " +
			"sqlite:klatch-data/klatch.db postgres://klatch@db1/klatch",
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newStoreBackup(), newStoreRestore(), newStoreAccept(), newStoreCopy(), newStoreCheck(),
		newStoreStat(), newStoreRecover(), newStoreEncrypt())
	return cmd
}

func newStoreBackup() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up the store while nodes run",
		Long: `Write a consistent snapshot of the store to a file: ` +
			`sessions, users, documents, Redis keys, tenants and purges.
Nodes keep serving. An existing FILE is replaced only if it is a backup, and only once the new one is complete.

If FILE is -, the backup goes to standard output, and is complete only if the exit status is 0.

If some records are corrupt, the others go to FILE.incomplete, the older backup is kept, and the exit status is 1.

Without a store-key-file, the backup exposes all sessions and Redis keys. Redis keys may contain session cookies,
so the command warns about them. For Couchbase, use its own backup tools.`,
		Example: "  klatch store backup klatch.backup\n  klatch store backup --admin http://web1:7071 --token-file " +
			"ops.token /backup/klatch.backup",
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "-" {
				return client.streamBackup(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			return client.backup(cmd.Context(), args[0], cmd.ErrOrStderr())
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

// backup downloads a backup from the node. The file is renamed to path only once it is complete.
func (c *nodeClient) backup(ctx context.Context, path string, report io.Writer) error {
	saved, summary, err := backup.Save(path, func(file io.Writer) error {
		body, err := c.open(ctx, http.MethodGet, "/v1/store/backup", nil)
		if err != nil {
			return err
		}
		defer body.Close()
		if _, err := io.Copy(file, io.TeeReader(body, newProgress(report, "MB copied", 1<<20))); err != nil {
			return fmt.Errorf("the backup was interrupted; if the node aborted it, see its log: %w", err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	warn(report, summary)
	if summary.Corruption != "" {
		return fmt.Errorf("%s: the other %d records are in %s, which can be restored; a backup in %s stays as it is",
			summary.Corruption, summary.Records, saved, path)
	}
	return c.print(fmt.Appendf(nil, `{"file":%q,"records":%d}`, path, summary.Records), func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%d records are in %s\n", summary.Records, path)
		return err
	})
}

// streamBackup streams a backup from the node to out, verifying it on the fly.
func (c *nodeClient) streamBackup(ctx context.Context, out, report io.Writer) error {
	body, err := c.open(ctx, http.MethodGet, "/v1/store/backup", nil)
	if err != nil {
		return err
	}
	defer body.Close()
	summary, err := backup.Check(io.TeeReader(body, out))
	warn(report, summary)
	if err == nil && summary.Corruption != "" {
		return fmt.Errorf("%s: the output has the other %d records, and can be restored",
			summary.Corruption, summary.Records)
	}
	return err
}

func warn(report io.Writer, summary backup.Summary) {
	if summary.Warning != "" {
		fmt.Fprintln(report, "warning: "+summary.Warning)
	}
}

// progress prints a running count at most once a second.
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

// Write implements io.Writer by counting the bytes.
func (p *progress) Write(b []byte) (int, error) {
	p.add(len(b))
	return len(b), nil
}
