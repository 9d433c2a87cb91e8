package embedded

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/sys/clock"
	"klatch/store"
	"klatch/store/etcd"
	"klatch/store/internal/remote"
)

const (
	// diskInterval is how often a member checks free disk space. Another program can fill a disk within a second.
	diskInterval = 100 * time.Millisecond
	// keptIntervals is the minimum retention of old revisions, in maintenance intervals.
	keptIntervals = 6
	// measureIntervals is the number of intervals between compactions while the store is nearly full.
	measureIntervals = 6
	// defragIntervals is how many intervals a file must stay fragmented before its member stops to defragment it. The
	// leader waits longer, so that it goes last and leadership moves only once.
	defragIntervals       = 2
	leaderDefragIntervals = 60
)

// These are variables so that tests can override them.
var (
	// snapshotEntries is the number of Raft log entries between two snapshots.
	snapshotEntries uint64 = 1000
	// maintenanceInterval is how often a member checks its database size.
	maintenanceInterval = 5 * time.Second
	// minGrowth is how much the database must grow to trigger a compaction, which reads all data.
	minGrowth int64 = 64 << 20
	// defragThreshold is how many bytes of the file must be free before the member stops to defragment it.
	// Defragmentation takes about 6 s with 1 GiB in use. A member needed for quorum defers it to its next start.
	defragThreshold int64 = 1 << 30
	// quota is the file size at which etcd rejects all writes. Once half of it is in use, backups no longer hold back
	// compaction.
	quota int64 = 8 << 30
)

// maintenance bounds the database size. etcd retains every revision of a record until it is compacted.
type maintenance struct {
	member          *member
	storage         *storageState
	minGrowth       int64
	revisions       []int64 // store revision at each recent interval, oldest first
	compacted       int64   // bytes in use after the last compaction; 0 if unknown
	sinceCompaction int     // intervals since the last compaction
	fragmented      int     // consecutive intervals with a fragmented file
	sparse          bool    // the member should defragment
}

// maintain runs maintenance on m until ctx is done or the member must be suspended.
func (s *Store) maintain(ctx context.Context, m *member) {
	u := maintenance{member: m, storage: &s.storage, minGrowth: minGrowth}
	defer s.storage.used.Store(0)
	defer s.storage.noDisk.Store(false)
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
			s.logger.Warn("compaction failed; will retry", zap.Error(err))
		}
		if u.sparse && s.suspend(ctx, m, true, "its file has become much larger than its data") {
			return
		}
	}
}

// work runs once per interval. Only the leader requests compaction; etcd replicates it to all members.
func (u *maintenance) work(ctx context.Context) error {
	status, err := u.member.status(ctx)
	if err != nil {
		return err
	}
	leads, timeout := status.Leader == status.Header.MemberId, defragIntervals
	if leads {
		timeout = leaderDefragIntervals
	}
	if alarms := u.member.alarms(); len(alarms) > 0 {
		return u.reclaimSpace(ctx, alarms, status, leads)
	}
	u.revisions = append(u.revisions, status.Header.Revision)
	if unused := status.DbSize - status.DbSizeInUse; unused < defragThreshold || unused < status.DbSize/2 {
		u.fragmented = 0
	} else {
		u.fragmented++
	}
	u.sparse = u.fragmented >= timeout
	if len(u.revisions) <= keptIntervals {
		return nil
	}
	u.revisions = u.revisions[1:]
	if !leads {
		u.compacted = 0
		u.storage.used.Store(0)
		return nil
	}
	u.sinceCompaction++
	// When the store is nearly full, compact often so that old revisions do not count toward its capacity. This
	// starts where package quota stops cache writes: the database may not grow any further, and deletes free no space
	// without a compaction.
	crowded := status.DbSizeInUse >= remote.Capacity*7/10
	nearlyFull := status.DbSizeInUse >= remote.Capacity*3/4
	if status.DbSizeInUse < u.compacted+max(u.minGrowth, u.compacted/2) &&
		!(crowded && u.sinceCompaction >= measureIntervals) {
		if !nearlyFull {
			u.storage.used.Store(status.DbSizeInUse)
		} else if u.storage.used.Load() < remote.Capacity*3/4 {
			u.storage.used.Store(remote.Capacity * 3 / 4) // stops cache writes until the compaction tells more
		}
		return nil
	}
	revision := u.revisions[0]
	if status.DbSizeInUse < quota/2 {
		if revision, err = etcd.Removable(ctx, u.member.client, "", revision); err != nil {
			return err
		}
	}
	if err := u.member.compact(ctx, revision); err != nil {
		return err
	}
	if revision < u.revisions[0] {
		return nil // revisions retained for a backup must not count toward capacity
	}
	if status, err = u.member.status(ctx); err != nil {
		return err
	}
	u.compacted, u.sinceCompaction = status.DbSizeInUse, 0
	u.storage.used.Store(u.compacted)
	return nil
}

// alarms returns the active NOSPACE alarms. While any is raised, etcd accepts only deletes.
func (m *member) alarms() []*etcdserverpb.AlarmMember {
	var full []*etcdserverpb.AlarmMember
	for _, alarm := range m.etcd.Server.Alarms() {
		if alarm.Alarm == etcdserverpb.AlarmType_NOSPACE {
			full = append(full, alarm)
		}
	}
	return full
}

// reclaimSpace takes the next step toward clearing a NOSPACE alarm, and runs once per interval while one is raised.
// First the leader compacts all old revisions. Then each member defragments, without waiting for the others, because no
// write succeeds until all have finished. Finally the leader disarms the alarms. If the live records alone are too
// large, that happens once enough of them have expired.
func (u *maintenance) reclaimSpace(
	ctx context.Context, alarms []*etcdserverpb.AlarmMember, status *clientv3.StatusResponse, leads bool,
) error {
	if leads {
		if err := u.member.compact(ctx, status.Header.Revision); err != nil {
			return err
		}
	}
	data := u.member.etcd.Server.Backend()
	if data.Size()-data.SizeInUse() >= defragThreshold {
		return u.member.etcd.Server.Defragment()
	}
	if !leads {
		return nil
	}
	u.storage.used.Store(data.SizeInUse())
	if data.Size() > quota-defragThreshold {
		return nil
	}
	for _, alarm := range alarms {
		if _, err := u.member.client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm)); err != nil {
			return err
		}
	}
	return nil
}

// compact discards the revisions before the given one, and waits until their pages are free.
func (m *member) compact(ctx context.Context, revision int64) error {
	_, err := m.client.Compact(ctx, revision, clientv3.WithCompactPhysical())
	if errors.Is(err, rpctypes.ErrCompacted) {
		return nil
	}
	return err
}

// status returns the member's etcd status.
func (m *member) status(ctx context.Context) (*clientv3.StatusResponse, error) {
	return m.client.Status(ctx, "")
}

// Measure implements store.Peered.
func (s *Store) Measure() (store.Measures, bool) {
	m := s.member.Load()
	if m == nil {
		return store.Measures{}, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout) // blocks /metrics
	defer cancel()
	measures, err := guardContext(ctx, m, func() (store.Measures, error) {
		server := m.etcd.Server
		return store.Measures{
			FileBytes: server.Backend().Size(), UsedBytes: server.Backend().SizeInUse(),
			Leads: server.Leader() == server.MemberID(), Voters: count(m.peers(nil), isVoter),
		}, nil
	})
	return measures, err == nil
}
