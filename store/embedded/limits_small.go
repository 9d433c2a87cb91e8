//go:build smalllimits

package embedded

import (
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"klatch/store/internal/remote"
)

// The lifecycle test builds klatch with this tag, so that WAL segments, snapshots and compactions turn over within
// seconds. Releases never set it.
func init() {
	wal.SegmentSizeBytes = 512 << 10
	snapshotEntries, keptIntervals = 100, 6
	maintenanceInterval, minGrowth, defragThreshold = 250*time.Millisecond, 1<<19, 2<<20
	remote.Capacity, quota = 16<<20, 24<<20
}
