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

// diskInterval is how often a node checks the free space on the disk of its store.
const diskInterval = 5 * time.Second

// storeDisk watches the disk of a store that is a file on this machine.
type storeDisk struct {
	space atomic.Pointer[disk.Space] // nil: not known yet
}

// watch checks the disk until ctx ends.
func (d *storeDisk) watch(ctx context.Context, cfg *config.Config, problems *health.Problems) {
	dir, _ := cfg.StoreDir()
	if dir == "" {
		return
	}
	for {
		problems.Set(health.NetworkFile, onNetwork(dir))
		if space, err := disk.SpaceAt(dir); err == nil { // if this fails, the store fails too, and reports why
			d.space.Store(&space)
			text := ""
			if minFree := cfg.MinFree(space); space.Free < minFree {
				text = fmt.Sprintf("the disk of the store is nearly full, %s has %d MB left and should have %d: make room, or sessions will be refused",
					dir, space.Free>>20, minFree>>20+1)
			}
			problems.Set(health.DiskLow, text)
		}
		if clock.Sleep(ctx, diskInterval) != nil {
			return
		}
	}
}

// onNetwork returns the text of the problem that dir is on a network file system.
func onNetwork(dir string) string {
	full, err := filepath.Abs(dir)
	kind := disk.NetworkAt(full)
	if err != nil || kind == "" {
		return ""
	}
	return fmt.Sprintf("the file of the store is in %s, on a network file system (%s), where changes can be lost and the file damaged: move it to a local disk, or use Couchbase for nodes on several machines",
		dir, kind)
}
