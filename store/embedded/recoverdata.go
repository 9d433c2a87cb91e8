package embedded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	pb "google.golang.org/protobuf/proto"

	"klatch/internal/clock"
	"klatch/internal/secret"
	"klatch/proto"
	"klatch/store"
	"klatch/store/etcd"
	"klatch/store/internal/remote"
)

// maxRecoverySteps caps the revision bump of one recovery, leaving room for more than a thousand recoveries. Two nodes
// that are recovered independently almost never pick the same bump.
const maxRecoverySteps = 1 << 12

// salvagedName is the name of a recovered member whose own name was lost with its WAL.
const salvagedName = "recovered"

// recoverData builds a single-member store in the directory to from the member files in from. Records keep their
// revisions, and the next write gets a much higher one, so no revision is reused even if the latest writes were lost.
func recoverData(ctx context.Context, from, to string, logger *zap.Logger) error {
	name, address, err := finishLog(ctx, from, logger)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(to); err != nil { // leftovers of an interrupted recovery
		return err
	}
	return snapshot.NewV3(logger).Restore(snapshot.RestoreConfig{
		SnapshotPath: recordsFile(from), SkipHashCheck: true, OutputDataDir: to,
		Name: name, PeerURLs: []string{peerURL(address)}, InitialCluster: name + "=" + peerURL(address),
		InitialClusterToken: fmt.Sprint(rand.Uint64()),
		RevisionBump:        (1 + rand.Uint64N(maxRecoverySteps)) * remote.RecoveryStep, MarkCompacted: true,
	})
}

// finishLog applies a member's entire log to its database, and returns the member's name and address. If only the
// database is usable, it changes nothing.
func finishLog(ctx context.Context, data string, logger *zap.Logger) (name, address string, err error) {
	found, _, err := inspect(data)
	salvage := errors.Is(err, errCorrupt) && found.applied > 0
	if err == nil {
		found, err = replayLog(ctx, data, logger)
	}
	if err != nil && !salvage {
		return "", "", err
	}
	id, _ := readID(data) // fails only if the WAL is corrupt
	if name, address, ok := found.owner(data, id); ok {
		return name, address, nil
	}
	if salvage {
		return salvagedName, "127.0.0.1:1", nil // the node announces its name and address when it starts
	}
	return "", "", errors.New("this node was removed from the store, so its data is old: recover another node")
}

// raftLog is the open WAL of a stopped member.
type raftLog struct {
	*wal.WAL
	member  uint64
	cluster uint64
	last    uint64 // the index of the last entry
	term    uint64 // the term of the last entry
	state   *raftpb.HardState

	snapshot     uint64 // the index of the last snapshot; the entries follow it
	reconfigured uint64 // the index of the last membership change after the snapshot, or 0

	changes []*raftpb.Entry // all membership changes after the snapshot
}

// openLog opens a member's WAL. open is wal.Open, or wal.OpenForRead for read-only access.
func openLog(
	open func(*zap.Logger, string, *walpb.Snapshot) (*wal.WAL, error), data string, logger *zap.Logger,
) (*raftLog, error) {
	dir := walDir(data)
	begin := &walpb.Snapshot{}
	snapshots, err := wal.ValidSnapshotEntries(logger, dir)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", dir, err)
	}
	if len(snapshots) > 0 {
		begin = snapshots[len(snapshots)-1]
	}
	opened, err := open(logger, dir, begin)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", dir, err)
	}
	metadata, state, entries, err := opened.ReadAll()
	if err != nil {
		_ = opened.Close() // always fails for a read-only log
		return nil, fmt.Errorf("read %s: %w", dir, err)
	}
	log := &raftLog{
		WAL: opened, last: begin.GetIndex(), term: begin.GetTerm(), state: state, snapshot: begin.GetIndex(),
	}
	for _, entry := range entries {
		log.last = entry.GetIndex()
		log.term = entry.GetTerm()
		if entry.GetType() != raftpb.EntryNormal {
			log.reconfigured = log.last
			log.changes = append(log.changes, entry)
		}
	}
	var self etcdserverpb.Metadata
	if err := pb.Unmarshal(metadata, &self); err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", dir, err), opened.Close())
	}
	log.member = self.GetNodeID()
	log.cluster = self.GetClusterID()
	return log, nil
}

// commitLog marks every entry in a member's log as committed. The lost voters may have committed and acknowledged those
// entries before this member learned of it.
func commitLog(data string, logger *zap.Logger) (last uint64, err error) {
	log, err := openLog(wal.Open, data, logger)
	// A power failure may have left a partial record at the end of the log.
	if errors.Is(err, io.ErrUnexpectedEOF) && wal.Repair(logger, walDir(data)) {
		log, err = openLog(wal.Open, data, logger)
	}
	if err != nil {
		return 0, err
	}
	log.state.Commit = &log.last
	return log.last, errors.Join(log.Save(log.state, nil), log.Close())
}

// replayLog commits a member's entire log and runs the member in isolation until it has applied it. It returns the
// resulting state.
func replayLog(ctx context.Context, dir string, logger *zap.Logger) (saved, error) {
	last, err := commitLog(dir, logger)
	if err != nil {
		return saved{}, err
	}
	err = runAlone(dir, logger, func(server *etcdserver.EtcdServer) error {
		for server.AppliedIndex() < last {
			if err := clock.Sleep(ctx, 10*time.Millisecond); err != nil {
				return fmt.Errorf("apply the log in %s: %w", dir, err)
			}
		}
		return nil
	})
	if err != nil {
		return saved{}, err
	}
	return readMember(dir)
}

// runAlone runs a member, isolated from its peers, for the duration of use.
func runAlone(dir string, logger *zap.Logger, use func(*etcdserver.EtcdServer) error) error {
	certificates, err := writeCertificates(dir, []secret.Secret{secret.New()}) // no other node accepts them
	if err != nil {
		return err
	}
	found, err := readMember(dir)
	if err != nil {
		return err
	}
	id, err := readID(dir)
	if err != nil {
		return err
	}
	config := newConfig(dir, certificates, logger)
	if self := find(found.members, id); self.ID != 0 {
		config.Name = self.Name // etcd persists the name
	}
	member, err := embed.StartEtcd(config)
	if err != nil {
		return fmt.Errorf("start the data in %s: %w", dir, err)
	}
	defer member.Close()
	return use(member.Server)
}

// renewID writes a new random store ID into the data of a single-member store.
func renewID(ctx context.Context, dir string, key proto.Key, logger *zap.Logger) error {
	return runAlone(dir, logger, func(server *etcdserver.EtcdServer) error {
		records := etcd.New(etcd.Options{})
		records.Use(v3client.New(server), nil)
		id := fmt.Appendf(nil, "recovered-%016x%016x", rand.Uint64(), rand.Uint64())
		_, err := records.Put(ctx, key, id, store.PutOptions{TTL: store.Forever})
		return errors.Join(err, records.Close())
	})
}
