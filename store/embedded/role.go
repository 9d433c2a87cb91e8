package embedded

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/platform"
	"klatch/internal/telemetry/health"
	"klatch/store/internal/remote"
)

const (
	// checkInterval is how often a node polls the members.
	checkInterval = time.Second
	// maxLag is the maximum replication lag, in log entries, at which a learner can be promoted.
	maxLag = 1000
	// joinGrace is the extra time that a learner gets for its first response. Startup takes several seconds on a busy
	// machine.
	joinGrace = 30 * time.Second
	// catchUpGrace is how long a learner may take to receive the data. It allows for 2 GiB at 30 Mbit/s.
	catchUpGrace = 10 * time.Minute
)

// run alternates between the member and client roles until ctx is done. m is the local member, if any. ready is called
// when the store becomes usable.
func (s *nodeStore) run(ctx context.Context, m *member, ready func()) {
	defer s.Disconnect()
	s.recallPeers()
	for ctx.Err() == nil {
		// A CLI command must not touch the node's data.
		if m == nil && s.listener != nil && hasCurrentMember(s.dir) && s.progress.get().fitness == fit {
			m = s.resume(ctx)
		} else if m == nil {
			m = s.runClient(ctx, ready)
		}
		if m == nil {
			_ = clock.Sleep(ctx, checkInterval)
			continue
		}
		repair := s.runMember(ctx, m, ready)
		m = nil
		if s.progress.get().fitness >= failed { // a failed member still has its files open
			continue
		}
		if err := repair(); err != nil {
			s.logger.Error("cannot change the data of this node", zap.Error(err))
			_ = clock.Sleep(ctx, checkInterval)
		}
	}
}

// resume restarts the local member. It returns nil on failure, or if another node has a newer store.
func (s *nodeStore) resume(ctx context.Context) *member {
	found, log, err := inspect(memberDir(s.dir))
	if err == nil && s.progress.get().data.revision == 0 { // otherwise the peers were already polled since startup
		err = s.awaitOthers(ctx, found, log)
	}
	if errors.Is(err, errCorrupt) {
		s.setCorrupt(err)
		return nil
	} else if err != nil {
		s.progress.forgetLog()
		s.logger.Error("this node cannot use its data", zap.Error(err))
		return nil
	}
	if ctx.Err() != nil || !hasCurrentMember(s.dir) {
		return nil
	}
	m, err := s.startMember(s.peering.Node+"="+peerURL(s.peering.Address), "", embed.ClusterStateFlagExisting)
	if errors.Is(err, platform.ErrDiskFull) {
		s.progress.worsen(suspended, "") // act as a client until disk space is freed
	}
	if err != nil {
		s.logger.Error("this node cannot use its data", zap.Error(err))
		return nil
	}
	return m
}

// dropMember moves the local data aside, so that the node rejoins as a new member.
func (s *nodeStore) dropMember(reason string) error {
	s.logger.Warn("moving the old data aside and rejoining the store: "+reason, zap.String("old_data", oldDir(s.dir)))
	s.progress.setData(localData{})
	return moveAside(s.dir, memberDir(s.dir))
}

// runMember serves from the local member until ctx is done, the member is removed, or a newer store appears. It returns
// a function that must be run on the stopped member's data before the node continues.
func (s *nodeStore) runMember(ctx context.Context, m *member, ready func()) (repair func() error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopped := m.etcd.Server.StopNotify()
	s.running.Go(func() {
		defer cancel()
		select {
		case <-stopped:
		case <-m.failed:
		case <-ctx.Done():
		}
	})
	defer s.listener.Unserve()
	defer m.close()
	var moved map[uint64]string
	var newer string // names a node with a newer store
	var removed bool
	began := time.Now()
	s.progress.catchUp(m.id())
	err := m.await(ctx, func() {
		s.reportWaiting()
		newer = s.findNewer(s.Network.States(ctx, s.Others(m.peers(nil))))
		voters, newest := s.Find(ctx)
		removed = m.removedFrom(newest)
		s.announceThrough(ctx, m, voters, newest)
		if !newest.Leads() && time.Since(began) > electionGrace {
			s.reportNoQuorum(remote.Names(m.peers(nil), isVoter, not(hasID(m.id()))))
		}
		moved = s.moved(ctx, m)
		if len(moved) > 0 || newer != "" || removed || !slices.Equal(m.trusted, s.trusted()) {
			cancel()
		}
	})
	compared := uncompared
	if err == nil {
		compared = s.compareAtStart(ctx, m)
	}
	s.progress.catchUp(0)
	if err == nil && compared != outvoted {
		s.progress.serve(m)
		defer s.progress.stopServing()
		s.Attach(m.client, m.etcd.Server.LeaderChangedNotify)
		s.peering.Problems.Set(health.NoQuorum, "")
		s.Disconnect()
		ready()
		newer = s.serve(ctx, cancel, m, compared)
	}
	if newer != "" {
		return func() error { return s.dropMember(newer) }
	}
	select {
	case <-stopped:
		removed = true
	default:
	}
	if removed {
		return s.markRemoved
	}
	return func() error {
		if len(moved) == 0 {
			return nil
		}
		return m.do(func() error { return readdress(s.dir, moved, m.etcd.GetLogger()) })
	}
}

// serve runs the background work of a serving member until ctx is done or the member must stop. It calls cancel, which
// must cancel ctx. If another node has a newer store, it returns a message naming that node.
func (s *nodeStore) serve(ctx context.Context, cancel func(), m *member, compared comparison) (newer string) {
	var maintenance sync.WaitGroup
	maintenance.Go(func() {
		defer cancel()
		s.maintain(ctx, m)
	})
	maintenance.Go(func() {
		defer cancel()
		s.comparePeriodically(ctx, m, compared)
	})
	maintenance.Go(func() { s.watchLeader(ctx, m) })
	newer = s.monitorMembers(ctx, m)
	s.Use(nil, nil)
	if own := s.progress.get(); newer == "" && (own.role == restarting || own.fitness == suspended) {
		// Keep the store available on this node while its member restarts, which takes seconds.
		reachable := remote.Filter(s.KnownPeers(), isVoter, func(p peer) bool { return p.Away == 0 })
		s.TryConnect(s.Others(reachable))
	}
	cancel()
	maintenance.Wait()
	return newer
}

// reportWaiting reports what this node is waiting for as a health problem.
func (s *nodeStore) reportWaiting() {
	s.peering.Problems.Set(health.OtherCluster, s.otherCluster())
	text := ""
	if !s.peering.Problems.LacksCluster() {
		text = s.waitsFor()
	}
	s.peering.Problems.Revise(health.StoreWaiting, text)
}

// monitorMembers polls the other members until ctx is done or the local member must restart. On the leader, it also
// promotes and replaces members. If another node has a newer store, it returns a message naming that node.
func (s *nodeStore) monitorMembers(ctx context.Context, m *member) (newer string) {
	lastContact := map[uint64]time.Time{}
	odd := time.Now()
	for ctx.Err() == nil && !s.mustRestart(ctx, m) {
		peers, newer := s.pollMembers(ctx, m, lastContact)
		if newer != "" || s.progress.get().fitness >= failed {
			return newer
		}
		if count(peers, isVoter)%2 == 1 {
			odd = time.Now()
		}
		if s.plan(peers, odd) != (step{}) {
			if err := s.change(ctx, m, lastContact, odd); err == nil {
				continue
			} else if ctx.Err() == nil && s.progress.get().shutdown != stopping {
				s.logger.Warn("cannot change the members of the store", zap.Error(err))
			}
		}
		pause := checkInterval
		if count(peers, func(p peer) bool { return p.Away > 0 }) == 0 {
			pause = clock.UntilTick(checkInterval)
		}
		_ = clock.Sleep(ctx, pause)
	}
	return ""
}

// pollMembers polls all other members. lastContact holds the time of each member's last response. If one of them has a
// newer store, newer names it.
func (s *nodeStore) pollMembers(
	ctx context.Context, m *member, lastContact map[uint64]time.Time,
) (peers []peer, newer string) {
	self := m.id()
	peers = m.peers(nil)
	others := remote.Addresses(peers, not(hasID(self)))
	if s.alone {
		others = append(others, remote.Resolve(ctx, s.peering.Seeds, s.peering.Address)...)
	}
	replies := s.Network.States(ctx, others)
	newer = s.findNewer(replies)
	s.reportAlone(replies)
	replies[s.peering.Address] = s.state()
	s.Observe(replies)
	s.announce(ctx, m, m.client, replies)
	applied := m.etcd.Server.AppliedIndex()
	now := time.Now()
	known := s.KnownPeers()
	reading, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// This read fails if the member stops or hangs.
	departures, err := readDepartures(reading, m.client, clientv3.WithSerializable())
	if revision := departures[self]; revision != 0 && s.progress.get().shutdown == staying {
		_ = revokeDeparture(ctx, m.client, self, revision) // retried on the next call
	}
	for i := range peers {
		p := &peers[i]
		p.Leaving = find(known, p.ID).Leaving
		p.Departed = departures[p.ID] != 0 || err != nil && find(known, p.ID).Departed
		switch {
		case p.ID == self:
			p.InStep = true
			p.Leaving = s.progress.get().shutdown >= leaving
			p.Departed = p.Departed && p.Leaving
		case update(p, replies, applied):
			lastContact[p.ID] = now
		default:
			first := lastContact[p.ID].IsZero()
			if p.Learner && !p.Departed && (first || replies[p.Address].CatchingUp == p.ID) {
				lastContact[p.ID] = now.Add(joinGrace)
			} else if first {
				lastContact[p.ID] = now
			}
			p.Away = max(now.Sub(lastContact[p.ID]), 1)
		}
	}
	if ctx.Err() == nil && newer == "" { // otherwise the responses are incomplete
		_, led := remote.Best(replies)
		s.Learn(peers)
		s.report(peers, led)
	}
	return peers, newer
}

// plan returns the next change if this node is the leader. odd is when the number of voters was last odd.
func (s *nodeStore) plan(peers []peer, odd time.Time) step {
	if own := s.state(); own.Leads() {
		return plan(peers, own.Member, s.peering, time.Since(odd))
	}
	return step{}
}

// change makes the next membership change. It replans under the lock, because the previous holder may have changed the
// membership or departed.
func (s *nodeStore) change(ctx context.Context, m *member, lastContact map[uint64]time.Time, odd time.Time) error {
	return exclusively(ctx, m.client, func(ctx context.Context) error {
		peers, _ := s.pollMembers(ctx, m, lastContact)
		next := s.plan(peers, odd)
		err := m.do(func() error { return apply(ctx, m.client, next) })
		if err == nil {
			s.logStep(peers, next)
		}
		return err
	})
}

// runClient uses the members on other nodes, and joins them as soon as they need another member. It returns the new
// local member, or nil once ctx is done.
func (s *nodeStore) runClient(ctx context.Context, ready func()) *member {
	began := time.Now()
	s.progress.becomeClient()
	for ctx.Err() == nil {
		voters, wanted := s.find(ctx)
		if s.TryConnect(voters) {
			ready()
		}
		if s.progress.get().fitness != fit {
			if m := s.resumeSuspended(ctx); m != nil {
				return m
			}
		} else if wanted && s.Remote() != nil {
			joined, err := s.join(ctx, s.Remote())
			if joined != nil {
				return joined
			}
			if err != nil && ctx.Err() == nil {
				s.logger.Info("cannot join the store yet", zap.Error(err))
			}
		}
		if s.Remote() == nil && s.listener != nil {
			if first := s.tryBootstrap(ctx); first != nil {
				return first
			}
		}
		if s.Remote() == nil && time.Since(began) > remote.FindTimeout {
			s.reportWaiting()
		}
		_ = clock.Sleep(ctx, s.FindInterval())
	}
	return nil
}

// tryBootstrap returns the first member of a new store, if it is time to start one. klatch init may run after startup.
func (s *nodeStore) tryBootstrap(ctx context.Context) (first *member) {
	var err error
	if s.expectsBootstrap() {
		err = s.advanceBootstrap(ctx)
	}
	if err == nil {
		first, err = s.bootstrap(ctx)
	}
	if err != nil {
		s.logger.Error("cannot bootstrap the store", zap.Error(err))
	}
	return first
}

// find discovers the members. It returns the reachable voters, and whether this node should join.
func (s *nodeStore) find(ctx context.Context) (voters []string, wanted bool) {
	voters, newest := s.Find(ctx)
	if newest.Member == 0 {
		peers := slices.Clone(s.KnownPeers())
		for i := range peers {
			peers[i].Away += checkInterval
		}
		s.SetPeers(peers)
		s.report(peers, false)
		return nil, false
	}
	s.Learn(newest.Peers)
	s.report(newest.Peers, newest.Leads())
	if s.listener != nil {
		if err := s.clusterID.save(newest.Bootstrap); err != nil {
			s.logger.Info("cannot join the store yet", zap.Error(err))
			return voters, false
		}
	}
	return voters, s.eligible() && newest.Leads() && (newest.Vacant || slices.ContainsFunc(newest.Peers, s.wasSelf))
}

// report publishes health problems for missing members. led indicates whether a leader has responded.
func (s *nodeStore) report(peers []peer, led bool) {
	var lost []string
	if !led {
		lost = lostQuorum(peers)
	}
	s.reportNoQuorum(lost)
	s.peering.Problems.Revise(health.MemberAway, missing(peers))
}

// wasSelf reports whether p is this node's stale member from before it lost its directory.
func (s *nodeStore) wasSelf(p peer) bool {
	return p.Address == s.peering.Address || p.Name == s.peering.Node && p.Away > 0
}
