package embedded

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/sys/clock"
	"klatch/store"
	"klatch/store/etcd"
	"klatch/store/internal/remote"
)

const (
	// diskInterval is how often a member looks at the free space of its disk. Another program may fill a disk within a second.
	diskInterval = 100 * time.Millisecond
	// keptIntervals is how many intervals old revisions stay at least.
	keptIntervals = 6
	// measureIntervals is how many intervals pass between two removals while the store is nearly full.
	measureIntervals = 6
	// gapIntervals is how many intervals a file must be worth defragmenting before its member stops for that. The leader waits longer: it
	// then hands over only once, after all others.
	gapIntervals       = 2
	leaderGapIntervals = 60
)

// Tests change these.
var (
	// snapshotEntries is the number of Raft log entries between two snapshots.
	snapshotEntries uint64 = 1000
	// maintenanceInterval is how often a member looks at the size of its data.
	maintenanceInterval = 5 * time.Second
	// minGrowth is how much the data must grow before old revisions are removed. Their removal reads all data.
	minGrowth int64 = 64 << 20
	// worthwhile is how many bytes of the file must be unused before the member stops to make it smaller. This takes about 6 s if 1 GiB
	// is in use. A member that the others need does it at its next start.
	worthwhile int64 = 1 << 30
	// quota is the size of the file at which etcd refuses all writes. While half of it is in use, no backup keeps old revisions.
	quota int64 = 8 << 30
)

// maintenance keeps the data of the store small. etcd keeps all old revisions of a record until they are removed.
type maintenance struct {
	member    *member
	room      *room
	minGrowth int64
	revisions []int64 // of the store at the last intervals, the oldest first
	compacted int64   // bytes in use after old revisions were removed; 0: not known
	rested    int     // intervals since then
	gaps      int     // intervals for which much of the file was unused
	sparse    bool    // the member should make its file smaller
}

// keepSmall looks after the data of this member until ctx ends, or until the member must stop for a while.
func (s *Store) keepSmall(ctx context.Context, m *member) {
	u := maintenance{member: m, room: &s.room, minGrowth: minGrowth}
	defer s.room.used.Store(0)
	defer s.room.noDisk.Store(false)
	for looked := time.Now(); clock.Sleep(ctx, diskInterval) == nil; {
		if s.lacksDisk(ctx, m) {
			return
		}
		if time.Since(looked) < maintenanceInterval {
			continue
		}
		looked = time.Now()
		err := m.do(func() error { return u.work(ctx) })
		if errors.Is(err, errMemberFailed) {
			return
		}
		if err != nil && ctx.Err() == nil {
			s.logger.Warn("old data was not removed; the next attempt follows soon", zap.Error(err))
		}
		if u.sparse && s.rest(ctx, m, true, "its file has become much larger than its data") {
			return
		}
	}
}

// work is called at each interval. Only the leader removes old revisions; etcd then does it on all members.
func (u *maintenance) work(ctx context.Context) error {
	status, err := u.member.status(ctx)
	if err != nil {
		return err
	}
	leads, timeout := status.Leader == status.Header.MemberId, gapIntervals
	if leads {
		timeout = leaderGapIntervals
	}
	if alarms := u.member.alarms(); len(alarms) > 0 {
		return u.reclaimSpace(ctx, alarms, status, leads)
	}
	u.revisions = append(u.revisions, status.Header.Revision)
	if unused := status.DbSize - status.DbSizeInUse; unused < worthwhile || unused < status.DbSize/2 {
		u.gaps = 0
	} else {
		u.gaps++
	}
	u.sparse = u.gaps >= timeout
	if len(u.revisions) <= keptIntervals {
		return nil
	}
	u.revisions = u.revisions[1:]
	if !leads {
		u.compacted = 0
		u.room.used.Store(0)
		return nil
	}
	u.rested++
	// If the store is nearly full, old revisions must not count as records.
	nearlyFull := status.DbSizeInUse >= remote.Capacity*3/4
	if status.DbSizeInUse < u.compacted+max(u.minGrowth, u.compacted/2) && !(nearlyFull && u.rested >= measureIntervals) {
		if !nearlyFull {
			u.room.used.Store(status.DbSizeInUse)
		}
		return nil
	}
	revision := u.revisions[0]
	if status.DbSizeInUse < quota/2 {
		if revision, err = etcd.Removable(ctx, u.member.client, "", revision); err != nil {
			return err
		}
	}
	_, err = u.member.client.Compact(ctx, revision, clientv3.WithCompactPhysical())
	if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return err
	}
	if revision < u.revisions[0] {
		return nil // what stays for a backup must not count as records
	}
	if status, err = u.member.status(ctx); err != nil {
		return err
	}
	u.compacted, u.rested = status.DbSizeInUse, 0
	u.room.used.Store(u.compacted)
	return nil
}

// status returns the state of this member.
func (m *member) status(ctx context.Context) (*clientv3.StatusResponse, error) {
	return m.client.Status(ctx, "")
}

// Measure implements store.Peered.
func (s *Store) Measure() (store.Measures, bool) {
	m := s.member.Load()
	if m == nil {
		return store.Measures{}, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout) // /metrics waits for this
	defer cancel()
	measures, err := guardContext(ctx, m, func() (store.Measures, error) {
		server := m.etcd.Server
		return store.Measures{
			FileBytes: server.Backend().Size(), UsedBytes: server.Backend().SizeInUse(),
			Leads: server.Leader() == server.MemberID(), Voters: len(addresses(m.peers(nil), isVoter)),
		}, nil
	})
	return measures, err == nil
}
