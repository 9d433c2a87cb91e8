package embedded

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	pb "google.golang.org/protobuf/proto"
)

// saved is what the files of a member say while it does not run.
type saved struct {
	revision int64 // 0: there are no files
	members  []membership.Member
}

// lockTimeout limits the wait for the file of the records. A running member keeps it locked.
const lockTimeout = time.Second

// readMember reads the files of a member.
func readMember(memberDir string) (found saved, err error) {
	path := recordsFile(memberDir)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if errors.Is(err, fs.ErrNotExist) {
		return saved{}, nil
	}
	if err != nil {
		return saved{}, fmt.Errorf("read %s: %w", path, err)
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		found.revision = readRevision(tx)
		members := tx.Bucket(schema.Members.Name())
		if members == nil {
			return nil
		}
		return members.ForEach(func(_, text []byte) error {
			var m membership.Member
			if err := json.Unmarshal(text, &m); err != nil {
				return fmt.Errorf("read the members in %s: %w", path, err)
			}
			found.members = append(found.members, m)
			return nil
		})
	})
	return found, err
}

// readID returns the id of the member that has written the files in memberDir.
func readID(memberDir string) (uint64, error) {
	logs, err := filepath.Glob(filepath.Join(memberDir, "member", "wal", "*.wal"))
	if err != nil || len(logs) == 0 {
		return 0, err
	}
	file, err := os.Open(logs[0])
	if err != nil {
		return 0, err
	}
	defer file.Close()
	var record walpb.Record // each file has the id near its beginning
	for decoder := wal.NewDecoder(fileutil.NewFileReader(file)); record.GetType() != wal.MetadataType; {
		if err := decoder.Decode(&record); err != nil {
			return 0, fmt.Errorf("read %s: %w", file.Name(), err)
		}
		// The checksum runs on across segments. Once etcd has purged the first segment, the oldest one no longer
		// starts from zero, but from the value in its first record.
		if record.GetType() == wal.CrcType {
			decoder.UpdateCRC(record.GetCrc())
		}
	}
	var self etcdserverpb.Metadata
	if err := pb.Unmarshal(record.Data, &self); err != nil {
		return 0, fmt.Errorf("read %s: %w", file.Name(), err)
	}
	return self.GetNodeID(), nil
}

// readRevision returns the last revision of the records.
func readRevision(tx *bbolt.Tx) int64 {
	revision := int64(1) // etcd counts from here
	if records := tx.Bucket(schema.Key.Name()); records != nil {
		if last, _ := records.Cursor().Last(); last != nil {
			revision = mvcc.BytesToRev(last).Main
		}
	}
	if meta := tx.Bucket(schema.Meta.Name()); meta != nil { // a compaction may have removed the last revision
		if compacted := meta.Get(schema.ScheduledCompactKeyName); compacted != nil {
			revision = max(revision, mvcc.BytesToRev(compacted).Main)
		}
	}
	return revision
}

// peers returns all members except the one of the node self.
func (s saved) peers(self string) []peer {
	var peers []peer
	for _, m := range s.members {
		if m.Name != self {
			peers = append(peers, peer{ID: uint64(m.ID), Name: m.Name, Address: addressOf(m), Learner: m.IsLearner})
		}
	}
	return peers
}

func addressOf(m membership.Member) string { return strings.TrimPrefix(m.PeerURLs[0], peerURL("")) }

func recordsFile(memberDir string) string { return filepath.Join(memberDir, "member", "snap", "db") }

// member returns the member with this id, or nil.
func (s saved) member(id types.ID) *membership.Member {
	for i := range s.members {
		if s.members[i].ID == id {
			return &s.members[i]
		}
	}
	return nil
}
