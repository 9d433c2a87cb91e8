package embedded

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"klatch/store"
	"klatch/store/internal/remote"
)

// ShrinkLimits makes the upkeep of all members work with little data and in a short time, until the end of the test.
func ShrinkLimits(t *testing.T) {
	interval, growth, gain, records, file := maintenanceInterval, minGrowth, worthwhile, remote.Capacity, quota
	t.Cleanup(func() {
		maintenanceInterval, minGrowth, worthwhile, remote.Capacity, quota = interval, growth, gain, records, file
	})
	maintenanceInterval, minGrowth, worthwhile, remote.Capacity, quota = 100*time.Millisecond, 1<<18, 1<<20, 4<<20, 16<<20
}

// BeginCommit takes the lock that the member of a node holds while it writes its file. fail does what etcd does if that write fails.
func BeginCommit(node store.Conn) (fail func()) {
	server := node.(*Store).member.Load().etcd.Server
	server.Backend().ReadTx().(sync.Locker).Lock()
	return func() { go server.Logger().Fatal("failed to commit tx", zap.Error(syscall.EIO)) }
}

// CommitBeyondLog sends the member of a node the heartbeat that it would get after an unnoticed rollback.
func CommitBeyondLog(ctx context.Context, node store.Conn) {
	if m := node.(*Store).member.Load(); m != nil {
		server := m.etcd.Server
		_ = server.Process(ctx, &raftpb.Message{ // the caller waits for the effect
			Type: raftpb.MsgHeartbeat.Enum(), From: new(server.Lead()), To: new(uint64(server.MemberID())),
			Term: new(server.Term()), Commit: new(uint64(1 << 30)),
		})
	}
}

// Corrupt returns the content of a file after one of several ways of corruption. It spares the preallocated end.
func Corrupt(data []byte, way string, random *rand.Rand) []byte {
	if len(data) == 0 {
		return nil
	}
	used := max(len(bytes.TrimRight(data, "\x00")), 1)
	switch way {
	case "emptied":
		return nil
	case "truncated":
		return data[:random.IntN(used)/2]
	case "zeroed block":
		at := random.IntN(used) &^ 4095
		clear(data[at:min(at+4096, len(data))])
	case "flipped bits":
		for range 8 {
			data[random.IntN(used)] ^= 1 << random.IntN(8)
		}
	case "flipped header": // of a page, or of one of its first elements
		data[min(random.IntN(used)&^4095+random.IntN(48), used-1)] ^= 1 << random.IntN(8)
	default:
		panic(way)
	}
	return data
}
