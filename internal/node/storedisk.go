package node

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/sys/disk"
	"klatch/internal/telemetry/health"
)

// diskInterval is how often free space on the store's disk is checked.
const diskInterval = 5 * time.Second

// watchDisk polls the disk of a local, file-backed store until ctx is done.
func (n *Node) watchDisk(ctx context.Context) {
	dir, _ := n.config.StoreDir()
	if dir == "" {
		return
	}
	for {
		n.problems.Set(health.NetworkFile, onNetwork(dir))
		if space, err := disk.SpaceAt(dir); err == nil { // on failure, the store reports its own error
			n.storeDisk.Store(&space)
			text := ""
			if minFree := n.config.MinFree(space); space.Free < minFree {
				text = fmt.Sprintf("the disk of the store is nearly full, %s has %d MB left and should have %d: "+
					"free up space, or session writes will fail",
					dir, space.Free>>20, minFree>>20+1)
			}
			n.problems.Set(health.DiskLow, text)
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
