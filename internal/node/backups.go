package node

import (
	"context"
	"fmt"
	"io"

	"klatch/internal/config"
	"klatch/internal/storage/backup"
	"klatch/internal/storage/identity"
	"klatch/store"
)

// WriteBackup writes a backup of the store to out and logs any warning.
func (n *Node) WriteBackup(ctx context.Context, out io.Writer) error {
	if n.storage.identity.Lost() { // an empty backup would replace a good one
		return identity.ErrLost
	}
	if store.Scans(n.store) {
		return fmt.Errorf("%w: then run klatch store backup --store URL FILE, or use the backup tools of the database",
			backup.ErrNodesRunning)
	}
	summary, err := backup.Write(ctx, n.store, now(), out)
	if err == nil && summary.Warning != "" {
		n.logger.Warn(summary.Warning)
	}
	return err
}

// scheduleBackups sets n.backups, if backups are configured.
func (n *Node) scheduleBackups() error {
	cfg := n.config.Backup
	if cfg.Dir == "" {
		return nil
	}
	if _, ok := n.store.(store.Snapshotter); !ok {
		return fmt.Errorf("%w: --backup.dir: %s has no snapshots: leave out --backup.dir, "+
			"and use the backup tools of the database", config.ErrInvalid, store.Redact(n.config.Store))
	}
	n.backups = &backup.Schedule{
		Dir: cfg.Dir, Cluster: n.config.Cluster, Every: cfg.Every, Keep: cfg.Keep,
		Write: n.WriteBackup, Problems: n.problems, Logger: n.logger,
		// A node that is not ready may have the wrong store or an empty one; its backups must not rotate out good ones.
		Ready: func() bool { ready, _ := n.Ready(); return ready },
	}
	return nil
}
