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

// JoinGrace is how long a new learner may take to respond.
const JoinGrace = joinGrace

// DatabaseFile returns the path of the B-tree in a node's directory.
func DatabaseFile(dir string) string { return recordsFile(memberDir(dir)) }

// ShrinkLimits lowers the maintenance thresholds and intervals for the duration of the test.
func ShrinkLimits(t *testing.T) {
	interval, growth, gain, records, file := maintenanceInterval, minGrowth, defragThreshold, remote.Capacity, quota
	kept := keptIntervals
	t.Cleanup(func() {
		keptIntervals = kept
		maintenanceInterval, minGrowth, defragThreshold, remote.Capacity, quota = interval, growth, gain, records, file
	})
	maintenanceInterval, keptIntervals, minGrowth, defragThreshold = 100*time.Millisecond, 6, 1<<18, 1<<20
	remote.Capacity, quota = 4<<20, 16<<20
}

// BeginCommit takes the lock that a member holds while it commits to its file. fail simulates a failure of that commit.
func BeginCommit(node store.Conn) (fail func()) {
	server := node.(*nodeStore).progress.get().member.etcd.Server
	server.Backend().ReadTx().(sync.Locker).Lock()
	return func() { go server.Logger().Fatal("failed to commit tx", zap.Error(syscall.EIO)) }
}

// CommitBeyondLog sends the node's member the heartbeat that it would receive after an undetected rollback.
func CommitBeyondLog(ctx context.Context, node store.Conn) {
	if m := node.(*nodeStore).progress.get().member; m != nil {
		server := m.etcd.Server
		heartbeat := &raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: new(server.Lead()), To: new(uint64(server.MemberID())),
			Term: new(server.Term()), Commit: new(uint64(1 << 30)),
		}
		// Once an earlier heartbeat has stopped raft's goroutine, Process blocks. The caller waits for the effect.
		_ = m.do(func() error { return server.Process(ctx, heartbeat) })
	}
}

// Corrupt corrupts a file's content in the named way. It leaves the preallocated tail alone.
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
	case "flipped header": // a page header, or one of the first elements
		data[min(random.IntN(used)&^4095+random.IntN(48), used-1)] ^= 1 << random.IntN(8)
	default:
		panic(way)
	}
	return data
}

// ObservePrefetch passes the values that members prefetch to visit. Call it before starting any.
func ObservePrefetch(t *testing.T, visit func(value []byte)) {
	old := prefetchValue
	t.Cleanup(func() { prefetchValue = old })
	prefetchValue = visit
}

// Compact discards the old revisions of the node's cluster.
func Compact(t *testing.T, node store.Conn) error {
	m := node.(*nodeStore).progress.get().member
	return m.compact(t.Context(), m.revision(0))
}
