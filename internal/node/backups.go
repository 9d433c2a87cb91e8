package node

import (
	"context"
	"io"

	"klatch/internal/backup"
)

// writeBackup writes a backup of the store, and logs its warning.
func (n *Node) writeBackup(ctx context.Context, out io.Writer) error {
	summary, err := backup.Write(ctx, n.store, now(), out)
	if err == nil && summary.Warning != "" {
		n.logger.Warn(summary.Warning)
	}
	return err
}
