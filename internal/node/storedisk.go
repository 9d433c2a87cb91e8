package node

import (
	"context"
	"path/filepath"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/platform/disk"
	"klatch/internal/telemetry/health"
)

// diskInterval is how often free space on the store's disk is checked.
const diskInterval = 5 * time.Second

// storeDisk reports on the disk that holds the store.
type storeDisk struct {
	config   *config.Config
	problems *health.Problems
	space    atomic.Pointer[disk.Space] // nil until the first check, and for a store without a directory
}

// watch polls the disk of a local, file-backed store until ctx is done.
func (d *storeDisk) watch(ctx context.Context) {
	dir, _ := d.config.StoreDir()
	if dir == "" {
		return
	}
	for {
		full, err := filepath.Abs(dir)
		network := disk.NetworkAt(full)
		d.problems.SetIf(err == nil && network != "", health.NetworkFile,
			"the file of the store is in %s, on a network file system (%s), where changes can be lost and the file "+
				"corrupted: move it to a local disk, or use Couchbase for nodes on several machines", dir, network)
		if space, err := disk.SpaceAt(dir); err == nil { // on failure, the store reports its own error
			d.space.Store(&space)
			minFree := d.config.MinFree(space)
			d.problems.SetIf(space.Free < minFree, health.DiskLow,
				"the disk of the store is nearly full, %s has %d MiB left and should have %d: "+
					"free up space, or session writes will fail", dir, space.Free>>20, minFree>>20+1)
		}
		if clock.AwaitTick(ctx, diskInterval) != nil {
			return
		}
	}
}
