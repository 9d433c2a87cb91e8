package embedded

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	bbolt "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"

	"klatch/internal/platform"
	"klatch/internal/telemetry/health"
	"klatch/store/internal/remote"
)

// A member must not vote or serve with corrupt data. Four checks detect corruption:
//
//   - inspect validates the files before each start.
//   - findRollback compares the end of the log with what other nodes have seen, before the member can vote.
//   - compare checks the records against other members, before the member serves and then periodically.
//   - memberFailed handles invariant violations that etcd itself reports.
//
// Each leads to setCorrupt. The node then acts as a client, and leaves its files untouched until replaceCorrupt has
// seen a quorum of other members.

var errCorrupt = errors.New("the data of this node is corrupt")

// systemErrors are environmental failures that do not indicate corruption.
var systemErrors = []syscall.Errno{
	platform.ErrDiskFull, syscall.EDQUOT, syscall.EFBIG, syscall.EROFS, syscall.EACCES, syscall.EPERM,
	syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM,
}

// mentions reports whether text contains one of the errors. etcd and bbolt often keep only the text of a cause.
func mentions(text string, causes ...syscall.Errno) bool {
	return slices.ContainsFunc(causes, func(cause syscall.Errno) bool { return strings.Contains(text, cause.Error()) })
}

// corrupt wraps an error from reading member data in errCorrupt, unless it is a system error or a lock timeout.
func corrupt(err error) error {
	if err == nil || errors.Is(err, errCorrupt) || errors.Is(err, bbolt.ErrTimeout) ||
		mentions(err.Error(), systemErrors...) {
		return err
	}
	return fmt.Errorf("%w: %w", errCorrupt, err)
}

// parseSafely calls a parser that may panic or fault on corrupt input, and classifies its error with corrupt.
func parseSafely(path string, parse func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%v", cause)
		}
		if err != nil {
			err = corrupt(fmt.Errorf("read %s: %w", path, err))
		}
	}()
	return parse()
}

// inspect validates the files of a stopped member without modifying them. It returns errCorrupt if etcd must not start
// from them.
func inspect(memberDir string) (found saved, log *raftLog, err error) {
	if found, err = readMember(memberDir); err != nil {
		return saved{}, nil, err
	}
	err = parseSafely("the WAL", func() (err error) {
		log, err = openLog(wal.OpenForRead, memberDir, zap.NewNop())
		return err
	})
	if err != nil {
		return found, nil, err
	}
	if found.applied < log.snapshot { // after a crash during snapshot installation, etcd resumes from this file
		received, err := readRecords(fmt.Sprintf("%s/member/snap/%016x.snap.db", memberDir, log.snapshot))
		if err != nil {
			return found, nil, err
		}
		if received.revision != 0 {
			found = received
		}
	}
	switch {
	case found.broken != nil:
		err = found.broken
	case found.applied < log.snapshot:
		err = fmt.Errorf("its database ends at entry %d, but its WAL begins after entry %d",
			found.applied, log.snapshot)
	case log.last < max(found.applied, log.state.GetCommit()):
		err = fmt.Errorf("its WAL ends at entry %d, but entry %d was committed", log.last,
			max(found.applied, log.state.GetCommit()))
	}
	return found, log, corrupt(err)
}

// lostWAL reports whether dir has a member database but no WAL. An interrupted first start also leaves a database, but
// an empty one.
func lostWAL(dir string) bool {
	if hasMember(dir) || isMarked(dir) {
		return false
	}
	found, err := readMember(memberDir(dir))
	return errors.Is(err, errCorrupt) || found.applied > 0
}

// setCorrupt stops this node from using its data. cause wraps errCorrupt.
func (s *nodeStore) setCorrupt(cause error) {
	text := fmt.Sprintf("%v. The node moves the data aside and rejoins as soon as the other nodes have a quorum: "+
		"wait, and check that they are running. Only if they can never have one again, "+
		"stop all nodes and run klatch store recover %s on a node with intact data, or else here. "+
		"If no data is intact, that command explains how to restore a backup", cause, s.dir)
	s.progress.worsen(corrupted, text)
	s.progress.setData(localData{})
	s.peering.Problems.Set(health.MemberFailed, text)
}

// memberFailed handles a fatal error of etcd. The goroutines of that member stay blocked until the process exits, so
// only one such member is replaced.
func (s *nodeStore) memberFailed(reason string) {
	defer s.progress.worsen(failed, "")
	if mentions(reason, systemErrors...) || mentions(reason, syscall.EIO, syscall.ENOENT) ||
		s.storage.abandoned.Swap(true) {
		s.peering.Problems.Set(health.MemberFailed,
			"this node's store member has failed: "+
				"restart the node once its disk is healthy and has free space ("+reason+")")
		return
	}
	s.setCorrupt(corrupt(errors.New("etcd has failed: " + reason)))
}

// replaceCorrupt moves the corrupt data aside if the other members have a quorum. The node then rejoins as a new
// member.
func (s *nodeStore) replaceCorrupt(ctx context.Context) {
	if s.Remote() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, remote.StateTimeout)
	defer cancel()
	if _, err := s.Remote().Get(ctx, "a"); err != nil { // a linearizable read needs a quorum
		return
	}
	if exists(memberDir(s.dir)) {
		if err := s.dropMember("it is corrupt, and the other nodes have a quorum"); err != nil {
			s.logger.Error("cannot move the corrupt data aside", zap.Error(err))
			return
		}
	}
	s.progress.recoverFrom(corrupted) // a failed member locks only the files that were moved
	s.peering.Problems.Set(health.MemberFailed, "")
}
