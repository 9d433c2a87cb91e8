package embedded

import (
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	pb "google.golang.org/protobuf/proto"
)

// A member may hold entries that it does not yet know to be committed.
func TestCommitLogCommitsAllEntries(t *testing.T) {
	data := t.TempDir()
	metadata, err := pb.Marshal(&etcdserverpb.Metadata{NodeID: new(uint64(7))})
	if err != nil {
		t.Fatal(err)
	}
	log, err := wal.Create(zap.NewNop(), filepath.Join(data, "member", "wal"), metadata)
	if err != nil {
		t.Fatal(err)
	}
	entries := []*raftpb.Entry{
		{Term: new(uint64(1)), Index: new(uint64(1))}, {Term: new(uint64(1)), Index: new(uint64(2))},
	}
	if err := log.Save(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(1))}, entries); err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}

	if last, err := commitLog(data, zap.NewNop()); last != 2 || err != nil {
		t.Fatalf("commitLog = %d, %v, want 2, nil", last, err)
	}
	committed, err := openLog(wal.OpenForRead, data, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	if committed.member != 7 {
		t.Errorf("member = %d, want 7", committed.member)
	}
	if committed.state.GetCommit() != 2 || committed.state.GetTerm() != 1 {
		t.Errorf("hard state = %v, want commit 2 in term 1", committed.state)
	}
}
