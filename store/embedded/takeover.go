package embedded

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"klatch/internal/telemetry/outlier"
	"klatch/store/internal/remote"
)

const (
	// slowLeader is the network or disk latency at which a leader becomes eligible for replacement. It equals TCP's
	// minimum retransmission timeout, so every lost packet counts.
	slowLeader = 200 * time.Millisecond
	// pingTimeout bounds a state request to a voter.
	pingTimeout = 2 * time.Second
	// distrustFor is how long a follower reports a slow leader after the last evidence, so that the reports overlap.
	distrustFor = time.Second
	// takeoverGap staggers the followers' takeovers. Simultaneous attempts would split the vote.
	takeoverGap = 500 * time.Millisecond
	// takeoverRetry is the minimum interval between one follower's attempts.
	takeoverRetry = 2 * time.Second
	// takeoverPause is the cooldown after a successful takeover. It keeps leadership from flapping when every leader is
	// slow because of its load.
	takeoverPause = 30 * time.Second
)

// voterLink is a follower's latency measurement of another voter: the round-trip time, or its disk latency if higher.
type voterLink struct {
	meter   outlier.Meter
	state   atomic.Pointer[state] // from the last reply, or nil
	history outlier.History
}

// leaderWatch is the state of watchLeader for one leader.
type leaderWatch struct {
	leader     uint64
	links      map[uint64]*voterLink // by member ID
	distrusted time.Time             // when the leader was last an outlier
	agreed     time.Time             // since when a quorum has distrusted it, or zero
}

// watchLeader takes over leadership if a quorum finds the current leader much slower than the other voters. It returns
// when ctx is done.
//
// Raft replaces only an unresponsive leader. One with a slow disk or a lossy link keeps sending heartbeats while
// delaying every write. The followers decide, because such a leader may be unable to.
func (s *nodeStore) watchLeader(ctx context.Context, m *member) {
	var pings sync.WaitGroup
	defer pings.Wait()
	defer s.distrusts.Store(0)
	var (
		w          leaderWatch
		tried, led time.Time
	)
	self := m.id()
	for {
		late, err := outlier.Wait(ctx, !w.suspects())
		if err != nil {
			return
		}
		voters := remote.Filter(s.KnownPeers(), isVoter)
		// Keep the measurements while there is no leader: a slow one is often lost briefly and then seen again.
		if leader := m.etcd.Server.Lead(); leader != w.leader && leader != 0 {
			w = leaderWatch{leader: leader, links: map[uint64]*voterLink{}}
			s.distrusts.Store(0)
		}
		if w.leader == self && time.Since(tried) < takeoverRetry {
			led = time.Now()
		}
		votes := slices.ContainsFunc(voters, hasID(self))
		if w.leader == 0 || w.leader == self || !votes || len(voters) < 3 {
			continue
		}
		w.measure(late)
		for _, p := range voters {
			if p.ID == w.leader || p.ID != self && w.suspects() {
				link := w.link(p.ID)
				pings.Go(func() { s.ping(ctx, p, link) })
			}
		}
		_, disk := s.disk.latency()
		distrusts, due := w.judge(time.Now(), self, len(voters), disk)
		s.distrusts.Store(distrusts)
		if due && time.Since(tried) > takeoverRetry && time.Since(led) > takeoverPause {
			tried = time.Now()
			s.logger.Warn("this node takes over as the leader of the store, because the network or the disk of the "+
				"leader is slow",
				zap.Strings("leader", remote.Names(voters, hasID(w.leader))))
			m.takeOver(ctx, w.leader)
		}
	}
}

func (w *leaderWatch) link(id uint64) *voterLink {
	if w.links[id] == nil {
		w.links[id] = &voterLink{}
	}
	return w.links[id]
}

// suspects reports whether the leader has recently been slow.
func (w *leaderWatch) suspects() bool {
	link := w.links[w.leader]
	return link != nil && link.history.Peak() >= slowLeader
}

// ping measures one round trip to a voter.
func (s *nodeStore) ping(ctx context.Context, p peer, link *voterLink) {
	end := link.meter.Begin()
	reply := s.Network.StatesWithin(ctx, pingTimeout, []string{p.Address})[p.Address]
	link.state.Store(&reply)
	end(reply.Member != p.ID)
}

// measure closes a sampling interval. late means that this process was stalled, which explains a slow round trip.
func (w *leaderWatch) measure(late bool) {
	for id, link := range w.links {
		cost := link.meter.Read()
		if late && id == w.leader {
			cost = 0
		}
		if reply := link.state.Load(); reply != nil && cost > 0 {
			cost = max(cost, reply.DiskLatency)
		}
		link.history.Add(cost)
	}
}

// judge returns the leader's ID if this follower distrusts it, and whether the follower should take over. disk is the
// local disk latency.
func (w *leaderWatch) judge(now time.Time, self uint64, voters int, disk time.Duration) (distrusts uint64, due bool) {
	leader := &w.link(w.leader).history
	limit := max(slowLeader, outlier.Ratio*disk)
	if leader.Peak() < slowLeader {
		w.agreed = time.Time{}
	}
	if leader.Exceeds(limit) {
		w.distrusted = now
	}
	if now.Sub(w.distrusted) > distrustFor {
		return 0, false
	}
	votes, rank := 1, 0
	for id, link := range w.links {
		_, worst := link.history.Recent()
		if reply := link.state.Load(); id == w.leader || reply == nil || reply.Distrusts != w.leader ||
			!leader.Exceeds(max(limit, outlier.Ratio*worst)) {
			continue
		}
		votes++
		if id < self {
			rank++
		}
	}
	if votes <= voters/2 {
		return w.leader, false
	}
	if w.agreed.IsZero() {
		w.agreed = now
	}
	return w.leader, now.Sub(w.agreed) >= time.Duration(rank)*takeoverGap
}

// takeOver starts an election as if the leader had transferred the leadership (Raft thesis, section 3.10), so voters
// take part although they have a leader. An election is safe at any time. If another follower has a longer log, this
// member loses, and that follower takes over next.
func (m *member) takeOver(ctx context.Context, leader uint64) {
	message := &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &leader, To: new(m.id())}
	_, _ = guardContext(ctx, m, func() (struct{}, error) { // fails only if the member stops
		return struct{}{}, m.etcd.Server.Process(ctx, message)
	})
}
