package embedded

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	pb "google.golang.org/protobuf/proto"

	"klatch/internal/platform/atomicfile"
	"klatch/store/internal/remote"
)

// saved is the on-disk state of a stopped member.
type saved struct {
	revision int64  // 0 if there are no files
	applied  uint64 // the last log entry that the database contains
	broken   error  // see history
	members  []peer
}

// lockTimeout bounds the wait for the database file lock, which a running member holds.
const lockTimeout = time.Second

// readMember reads and validates the database of a member. It returns errCorrupt if etcd could not load it.
func readMember(memberDir string) (saved, error) { return readRecords(recordsFile(memberDir)) }

// readRecords is like readMember for an arbitrary file. It returns the zero value if the file does not exist.
func readRecords(path string) (saved, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return saved{}, nil
	} else if err != nil {
		return saved{}, err
	}
	defer file.Close()
	var found saved
	err = parseSafely(path, func() error {
		info, err := file.Stat()
		if err != nil || info.Size() == 0 {
			return cmp.Or(err, errors.New("the file is empty"))
		}
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
		if err != nil {
			return err
		}
		defer db.Close()
		return db.View(func(tx *bbolt.Tx) error {
			if info, err = file.Stat(); err != nil { // stat again now that the file is locked
				return err
			}
			if info.Size() < tx.Size() {
				return fmt.Errorf("the file is truncated to %d of %d bytes", info.Size(), tx.Size())
			}
			if err := checkPages(file, tx.Size(), db.Info().PageSize, uint64(tx.Cursor().Bucket().Root())); err != nil {
				return err
			}
			return found.read(tx)
		})
	})
	if err != nil {
		return saved{}, err
	}
	return found, nil
}

// read fills s from a database whose pages are valid.
func (s *saved) read(tx *bbolt.Tx) error {
	meta, records := tx.Bucket(schema.Meta.Name()), tx.Bucket(schema.Key.Name())
	members := tx.Bucket(schema.Members.Name())
	var compacted int64
	if meta != nil {
		if index := meta.Get(schema.MetaConsistentIndexKeyName); index != nil {
			s.applied = binary.BigEndian.Uint64(index)
		}
		if revision := meta.Get(schema.ScheduledCompactKeyName); revision != nil {
			compacted = mvcc.BytesToRev(revision).Main
		}
	}
	revisions := newHistory(compacted)
	if records != nil {
		if err := records.ForEach(revisions.add); err != nil {
			return err
		}
	}
	s.revision = revisions.revision
	s.broken = revisions.broken
	if s.applied == 0 && s.revision > 1 || s.applied > 0 && (records == nil || members == nil) {
		return errors.New("a bucket or the index of the last applied entry is missing")
	}
	if members == nil {
		return nil
	}
	return members.ForEach(func(id, text []byte) error {
		var m membership.Member
		if err := json.Unmarshal(text, &m); err != nil || m.ID.String() != string(id) || len(m.PeerURLs) == 0 {
			return fmt.Errorf("member %q is invalid", id)
		}
		s.members = append(s.members,
			peer{ID: uint64(m.ID), Name: m.Name, Address: addressOf(m.PeerURLs), Learner: m.IsLearner})
		return nil
	})
}

// readID returns the ID of the member that wrote the files in memberDir.
func readID(memberDir string) (uint64, error) {
	identity, err := readIdentity(memberDir)
	return identity.GetNodeID(), err
}

// readIdentity returns the IDs of the member and its cluster, or nil if there is no WAL.
func readIdentity(memberDir string) (*etcdserverpb.Metadata, error) {
	logs, err := filepath.Glob(filepath.Join(walDir(memberDir), "*.wal"))
	if err != nil || len(logs) == 0 {
		return nil, err
	}
	file, err := os.Open(logs[0])
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var record walpb.Record // every segment has the IDs near its start
	for decoder := wal.NewDecoder(fileutil.NewFileReader(file)); record.GetType() != wal.MetadataType; {
		if err := decoder.Decode(&record); err != nil {
			return nil, fmt.Errorf("read %s: %w", file.Name(), err)
		}
		// The checksum runs on across segments. Once etcd has purged the first segment, the oldest one no longer
		// starts from zero, but from the value in its first record.
		if record.GetType() == wal.CrcType {
			decoder.UpdateCRC(record.GetCrc())
		}
	}
	var self etcdserverpb.Metadata
	if err := pb.Unmarshal(record.Data, &self); err != nil {
		return nil, fmt.Errorf("read %s: %w", file.Name(), err)
	}
	return &self, nil
}

// peers returns all members except the one named self. If self is "", it omits the members that have never started.
func (s saved) peers(self string) []peer {
	return remote.Filter(s.members, func(p peer) bool { return p.Name != self })
}

// owner returns the last name and address of the member id, which wrote the files in memberDir.
func (s saved) owner(memberDir string, id uint64) (name, address string, ok bool) {
	if self := find(s.members, id); self.ID != 0 {
		return self.Name, self.Address, true
	}
	return readRemoved(memberDir)
}

func walDir(memberDir string) string { return filepath.Join(memberDir, "member", "wal") }

func recordsFile(memberDir string) string { return filepath.Join(memberDir, "member", "snap", "db") }

// syncDirs makes the names of a member's files durable. etcd syncs their contents, but not every directory in which it
// creates or replaces one.
func syncDirs(memberDir string) (err error) {
	log, snap := walDir(memberDir), filepath.Dir(recordsFile(memberDir))
	for _, dir := range []string{log, snap, filepath.Dir(log), memberDir, filepath.Dir(memberDir)} {
		err = errors.Join(err, atomicfile.SyncDir(dir))
	}
	return err
}
