package embedded

import (
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	pb "google.golang.org/protobuf/proto"
)

func TestReadIDFromAnyOldestSegment(t *testing.T) {
	defer func(size int64) { wal.SegmentSizeBytes = size }(wal.SegmentSizeBytes)
	wal.SegmentSizeBytes = 4 << 10

	const id = 7
	dir := t.TempDir()
	metadata, err := pb.Marshal(&etcdserverpb.Metadata{NodeID: new(uint64(id))})
	if err != nil {
		t.Fatal(err)
	}
	log, err := wal.Create(zap.NewNop(), filepath.Join(dir, "member", "wal"), metadata)
	if err != nil {
		t.Fatal(err)
	}
	for index := range uint64(4) { // each entry fills a segment
		entry := &raftpb.Entry{Term: new(uint64(1)), Index: new(index + 1), Data: make([]byte, 2*wal.SegmentSizeBytes)}
		if err := log.Save(&raftpb.HardState{Term: new(uint64(1))}, []*raftpb.Entry{entry}); err != nil {
			t.Fatal(err)
		}
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}

	segments, err := filepath.Glob(filepath.Join(dir, "member", "wal", "*.wal"))
	if err != nil || len(segments) < 3 {
		t.Fatalf("segments = %v, %v, want at least 3", segments, err)
	}
	for purged, oldest := range segments {
		if got, err := readID(dir); got != id || err != nil {
			t.Errorf("readID with %d segments purged = %d, %v, want %d", purged, got, err, id)
		}
		if err := os.Remove(oldest); err != nil {
			t.Fatal(err)
		}
	}
}
