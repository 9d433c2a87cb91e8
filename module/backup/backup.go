// Package backup is the module that backs up and restores the store. It adds scheduled backups (the backup.* settings),
// GET /v1/store/backup on the admin listener, and the commands klatch store backup and klatch store restore.
//
// A backup holds all of the store's data, including the records of modules that the program does not link.
package backup

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/module"
	"klatch/internal/telemetry/metrics"
	"klatch/module/backup/internal/archive"
	"klatch/server"
	"klatch/store"
)

// New returns the module, for [server.Options].
func New() server.Module {
	return func() module.Module { return new(backups) }
}

// backups writes the backups of one node.
type backups struct {
	host     *module.Host
	schedule *archive.Schedule // nil without backup.dir
}

var _ interface {
	module.Checker
	module.Server
	module.Router
	module.MetricsWriter
	cli.Commander
} = (*backups)(nil)

// Name implements module.Module.
func (*backups) Name() string { return "backup" }

// Settings implements module.Module.
func (*backups) Settings() config.Section { return new(settings) }

// Commands implements cli.Commander.
func (*backups) Commands(schema config.Schema) []*cobra.Command {
	group := cli.Parent(&cobra.Command{Use: "store"}, newStoreBackup(schema), newStoreRestore(schema))
	return []*cobra.Command{group}
}

// Check implements module.Checker.
func (*backups) Check(c *config.Config) []error {
	connector, _ := store.Parse(c.Store) // package config reports the error
	if _, lacks := connector.(store.NoSnapshots); lacks && config.Of[settings](c).dir != "" {
		return []error{noSnapshots(c)}
	}
	return nil
}

func noSnapshots(c *config.Config) error {
	return fmt.Errorf("%s: %s has no snapshots: leave out %[1]s, and use the backup tools of the database",
		c.Ref("backup.dir"), store.Redact(c.Store))
}

// Start implements module.Module.
func (b *backups) Start(h *module.Host) error {
	b.host = h
	h.Problems.Declare(archive.Failed)
	s := config.Of[settings](h.Config)
	if s.dir == "" {
		return nil
	}
	if _, ok := h.Driver.(store.Snapshotter); !ok {
		return config.Invalid(noSnapshots(h.Config))
	}
	b.schedule = &archive.Schedule{
		Dir: s.dir, Cluster: h.Config.Cluster, Every: s.every, Keep: s.keep,
		Store: h.Driver, Write: b.write, Problems: h.Problems, Logger: h.Logger,
		// A node that is not ready may have the wrong store or an empty one; its backups must not rotate out good ones.
		Ready: func() bool {
			ready, _ := h.Node.Ready()
			return ready
		},
	}
	return nil
}

// Serve implements module.Server.
func (b *backups) Serve() error {
	if b.schedule != nil {
		b.host.Go(b.schedule.Run)
	}
	return nil
}

// write writes a backup of the store to out and logs any warning.
func (b *backups) write(ctx context.Context, out io.Writer) error {
	if b.host.Node.StoreLost() { // an empty backup would replace a good one
		return identity.ErrLost
	}
	conn := b.host.Driver
	if store.Scans(conn) {
		return fmt.Errorf("%w: then run klatch store backup --store URL FILE, or use the backup tools of the database",
			archive.ErrNodesRunning)
	}
	summary, err := archive.Write(ctx, conn, b.host.Now(), out)
	if err == nil && summary.Warning != "" {
		b.host.Logger.Warn(summary.Warning)
	}
	return err
}

// WriteMetrics implements module.MetricsWriter.
func (b *backups) WriteMetrics(out metrics.Writer) {
	if b.schedule == nil {
		return
	}
	out.Gauge("klatch_backup_last_success_timestamp_seconds",
		"Unix time of the newest complete backup in backup.dir, or 0 if there is none.",
		float64(b.schedule.Newest()))
	out.Gauge("klatch_backup_interval_seconds",
		"Configured backup interval (backup.every).",
		b.schedule.Every.Seconds())
}
