package embedded

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/store"
	"klatch/store/etcd"
	"klatch/store/internal/remote"
)

const (
	// diskInterval is how often a member checks free disk space. Another program can fill a disk within a second.
	diskInterval = 100 * time.Millisecond
	// crowdedPercent is the share of the capacity at which package quota stops large cache writes.
	crowdedPercent = 70
	// uncompactedPercent is the highest share of the capacity that is reported unless a compaction has confirmed it.
	// In a store that is crowded with live records, crowdedLimit applies instead. It also stops documents, before they
	// take the space that is reserved for logins.
	uncompactedPercent = 75
	crowdedLimit       = 88
	// A crowded store is compacted again after pauseShare times the duration of the last compaction, or after maxPause
	// intervals if that is sooner.
	pauseShare = 10
	maxPause   = 6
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
	// keptIntervals is the minimum retention of old revisions. Package etcd may read them for the duration of an
	// operation. Under heavy writes, they are most of the database.
	keptIntervals = 2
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
	store       *nodeStore
	member      *member
	minGrowth   int64
	revisions   []int64     // store revision at each recent interval, oldest first
	compactedAt int64       // the count of written revisions when the last compaction began
	pause       int         // intervals until a crowded store is compacted again
	fragmented  int         // consecutive intervals with a fragmented file
	sparse      atomic.Bool // the member should defragment
}

// maintain runs maintenance on m until ctx is done or the member must be suspended.
func (s *nodeStore) maintain(ctx context.Context, m *member) {
	defer s.storage.compacted.Store(0)
	defer s.storage.noDisk.Store(false)
	var working sync.WaitGroup
	defer working.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	u := maintenance{store: s, member: m, minGrowth: minGrowth}
	working.Go(func() { // a compaction can take longer than a disk takes to fill
		defer cancel()
		u.run(ctx)
	})
	working.Go(func() { s.watchKeyIndex(ctx, m) })
	for clock.AwaitTick(ctx, diskInterval) == nil {
		if s.lacksDisk(ctx, m) {
			return
		}
		if u.sparse.Swap(false) && s.suspend(ctx, m, true, "its file has become much larger than its data") {
			return
		}
	}
}

// run calls work until ctx is done or the member fails.
func (u *maintenance) run(ctx context.Context) {
	for clock.Sleep(ctx, maintenanceInterval) == nil {
		err := u.member.do(func() error { return u.work(ctx) })
		if errors.Is(err, errMemberFailed) {
			return
		}
		if err != nil && ctx.Err() == nil {
			u.store.logger.Warn("compaction failed; will retry", zap.Error(err))
		}
	}
}

// work runs once per interval. Only the leader requests compaction; etcd replicates it to all members.
func (u *maintenance) work(ctx context.Context) error {
	server := u.member.etcd.Server // not its Status RPC, which panics once the member has applied its own removal

	_ = paceCompactions(server.KV(), &u.member.written) // startMember has logged the error
	size, inUse := server.Backend().Size(), server.Backend().SizeInUse()
	leads := server.Leader() == server.MemberID()
	timeout := defragIntervals
	if leads {
		timeout = leaderDefragIntervals
	}
	if alarms := u.member.alarms(); len(alarms) > 0 {
		return u.reclaimSpace(ctx, alarms, leads)
	}
	u.revisions = append(u.revisions, server.KV().Rev())
	if unused := size - inUse; unused < defragThreshold || unused < size/2 {
		u.fragmented = 0
	} else {
		u.fragmented++
	}
	u.sparse.Store(u.fragmented >= timeout)
	if len(u.revisions) <= keptIntervals {
		return nil
	}
	u.revisions = u.revisions[1:]
	if !leads {
		u.store.storage.compacted.Store(0)
		return nil
	}
	// The pages that a compaction frees stay in use until the readers of that time have finished.
	u.store.storage.compacted.Store(min(u.store.storage.compacted.Load(), inUse))
	u.pause = max(0, u.pause-1)
	uncompacted := u.member.written.revisions.Load() - u.compactedAt
	if !u.isDue(inUse) && !u.store.mayChangeIndex(uncompacted, recompactPart) {
		return nil
	}
	return u.compact(ctx, inUse)
}

// compact discards the revisions that are no longer needed, and records the size of the rest.
func (u *maintenance) compact(ctx context.Context, inUse int64) error {
	revision := u.revisions[0]
	began := time.Now()
	written := u.member.written.bytes.Load()
	u.compactedAt = u.member.written.revisions.Load()
	if inUse < quota/2 {
		var err error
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
	u.pause = min(maxPause, int(pauseShare*time.Since(began)/maintenanceInterval))

	// What was written meanwhile may be nothing but old revisions. It must not count toward the capacity, neither now
	// nor because the next compaction stops short of it.
	written = u.member.written.bytes.Load() - written
	u.store.storage.compacted.Store(max(1, u.member.etcd.Server.Backend().SizeInUse()-written))
	if time.Since(began) > maintenanceInterval {
		u.revisions = nil
	}
	return nil
}

// isDue reports whether a database with this many bytes in use needs a compaction.
func (u *maintenance) isDue(inUse int64) bool {
	compacted := u.store.storage.compacted.Load()
	crowded := remote.Capacity * crowdedPercent / 100
	if inUse >= crowded && u.pause == 0 {
		return true // the database may have stopped growing, and deletes free no space without a compaction
	}
	growth := compacted / 2
	if compacted < crowded {
		growth = min(growth, (crowded-compacted)/2) // before old revisions stop cache writes
	}
	return inUse >= compacted+max(u.minGrowth, growth)
}

// used returns how much of a database with this many bytes in use counts toward the capacity, or 0 if that is unknown.
// Growth since the last compaction may be nothing but old revisions, so it can stop cache writes, but never logins.
func (r *storageState) used(inUse int64) int64 {
	compacted := r.compacted.Load()
	limit := remote.Capacity * uncompactedPercent / 100
	if compacted == 0 && inUse > limit {
		return 0
	}
	if compacted >= remote.Capacity*crowdedPercent/100 {
		limit = remote.Capacity * crowdedLimit / 100
	}
	return min(inUse, max(compacted, limit))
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
func (u *maintenance) reclaimSpace(ctx context.Context, alarms []*etcdserverpb.AlarmMember, leads bool) error {
	if leads {
		if err := u.member.compact(ctx, u.member.etcd.Server.KV().Rev()); err != nil {
			return err
		}
	}
	data := u.member.etcd.Server.Backend()
	if data.Size()-data.SizeInUse() >= defragThreshold {
		return errors.Join(u.member.etcd.Server.Defragment(), syncDirs(memberDir(u.store.dir)))
	}
	if !leads {
		return nil
	}
	u.store.storage.compacted.Store(data.SizeInUse())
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

// Measure implements store.Peered.
func (s *nodeStore) Measure() (store.Measures, bool) {
	m := s.progress.get().member
	if m == nil {
		return store.Measures{}, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout) // blocks /metrics
	defer cancel()
	measures, err := guardContext(ctx, m, func() (store.Measures, error) {
		server := m.etcd.Server
		return store.Measures{
			FileBytes: server.Backend().Size(), UsedBytes: server.Backend().SizeInUse(),
			IndexBytes: m.indexBytes.Load(),
			Leads:      server.Leader() == server.MemberID(), Voters: count(m.peers(nil), isVoter),
		}, nil
	})
	return measures, err == nil
}
