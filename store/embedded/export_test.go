package embedded

import (
	"sync"
	"testing"
	"time"

	"klatch/store"
	"klatch/store/internal/remote"
)

// ShrinkLimits makes the upkeep of all members work with little data and in a short time, until the end of the test.
func ShrinkLimits(t *testing.T) {
	interval, growth, gain, records, file := upkeepInterval, minGrowth, worthwhile, remote.Capacity, quota
	t.Cleanup(func() {
		upkeepInterval, minGrowth, worthwhile, remote.Capacity, quota = interval, growth, gain, records, file
	})
	upkeepInterval, minGrowth, worthwhile, remote.Capacity, quota = 100*time.Millisecond, 1<<18, 1<<20, 4<<20, 16<<20
}

// BeginCommit takes the lock that the member of a node holds while it writes its file. fail does what etcd does if that write fails.
func BeginCommit(node store.Conn) (fail func()) {
	server := node.(*Store).member.Load().etcd.Server
	server.Backend().ReadTx().(sync.Locker).Lock()
	return func() { go server.Logger().Fatal("failed to commit tx") }
}
