package node

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"klatch/internal/config"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/disk"
	"klatch/internal/telemetry/health"
)

// diskInterval is how often free space on the store's disk is checked.
const diskInterval = 5 * time.Second

// storeDisk monitors the disk of a local, file-backed store.
type storeDisk struct {
	space atomic.Pointer[disk.Space] // nil until the first check
}

// watch polls the disk until ctx is done.
func (d *storeDisk) watch(ctx context.Context, cfg *config.Config, problems *health.Problems) {
	dir, _ := cfg.StoreDir()
	if dir == "" {
		return
	}
	for {
		problems.Set(health.NetworkFile, onNetwork(dir))
		if space, err := disk.SpaceAt(dir); err == nil { // on failure, the store reports its own error
			d.space.Store(&space)
			text := ""
			if minFree := cfg.MinFree(space); space.Free < minFree {
				text = fmt.Sprintf("the disk of the store is nearly full, %s has %d MB left and should have %d: "+
					"free up space, or session writes will fail",
					dir, space.Free>>20, minFree>>20+1)
			}
			problems.Set(health.DiskLow, text)
		}
		if clock.Sleep(ctx, diskInterval) != nil {
			return
		}
	}
}

// onNetwork returns a problem text if dir is on a network file system.
func onNetwork(dir string) string {
	full, err := filepath.Abs(dir)
	kind := disk.NetworkAt(full)
	if err != nil || kind == "" {
		return ""
	}
	return fmt.Sprintf("the file of the store is in %s, on a network file system (%s), "+
		"where changes can be lost and the file corrupted: move it to a local disk, "+
		"or use Couchbase for nodes on several machines",
		dir, kind)
}
