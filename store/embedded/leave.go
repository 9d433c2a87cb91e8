package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/platform"
	"klatch/store"
	"klatch/store/internal/remote"
)

const (
	// handoverInterval is how often a stopping member polls its peers.
	handoverInterval = 50 * time.Millisecond
	// signalSkew is the tolerated skew between the signals of a full-cluster shutdown. A stopping member makes no
	// changes during this window, so that a full shutdown keeps all voters even without a drain-grace.
	signalSkew = 300 * time.Millisecond
	// successorTimeout is how long a voter waits for more successors once the data is safe on one.
	successorTimeout = 5 * time.Second
	// absenceTimeout is how long a stopping member waits for members that do not respond.
	absenceTimeout = 3 * time.Second
)

var _ store.Leaver = (*nodeStore)(nil)

// BeginLeave implements store.Leaver.
func (s *nodeStore) BeginLeave() { s.progress.shutDown(leaving) }

// Leave implements store.Leaver. The rules are in departure.next.
func (s *nodeStore) Leave(ctx context.Context) error {
	s.progress.shutDown(stopping)
	h := handover{nodeStore: s, began: time.Now(), nodes: map[string]bool{}}
	h.voters = s.peering.Voters
	h.peers = s.KnownPeers()
	if err := h.awaitStart(ctx); err != nil || h.self == 0 {
		return err
	}
	return h.run(ctx)
}

// served returns the ID of the member that has served since Open, or 0 if there is none or it was removed.
func (s *nodeStore) served() uint64 { return s.progress.get().data.served }

// handover is the state of one call of Leave.
type handover struct {
	*nodeStore
	departure
	began   time.Time
	nodes   map[string]bool  // every node polled so far, by address; true once it has drained
	states  map[string]state // the latest responses, by address
	cluster uint64           // etcd's ID of this node's store; 0 until the member has served
	failed  error            // error of the last step
}

// awaitStart sets h.self to the member of this node. If the member is still starting and the others have no quorum
// without it, awaitStart waits for it. It leaves h.self 0 if there is nothing to hand over.
func (h *handover) awaitStart(ctx context.Context) error {
	alone := true // one missed poll does not prove that the others have stopped
	for h.self = h.served(); h.self == 0 && hasCurrentMember(h.dir); h.self = h.served() {
		h.observe(ctx, nil)
		if h.served() != 0 {
			continue
		}
		alone = alone && len(h.states) == 1
		switch late := time.Since(h.began) > absenceTimeout || ctx.Err() != nil; {
		case h.leader != 0 && hasQuorum(h.peers, isUp):
			return nil
		case alone || late && !h.joining && count(h.peers, isActive) == 0:
			h.logger.Warn("this node stops before it has reached a quorum: "+
				"the restart of the cluster may need its disk", zap.String("dir", h.dir))
			return nil
		case late && (ctx.Err() != nil || !completesQuorum(h.peers, h.peering.Address)):
			return h.atRisk("the store has had no quorum since the start of this node")
		}
		_ = clock.Sleep(ctx, handoverInterval)
	}
	return nil
}

// completesQuorum reports whether the active voters have a quorum together with the member at address. That member is
// then about to serve, and the others may be relying on it already.
func completesQuorum(peers []peer, address string) bool {
	return hasQuorum(peers, func(p peer) bool { return isActive(p) || p.Address == address })
}

func (h *handover) run(ctx context.Context) error {
	var blocked obstacle
	var unknown []string
	for since := h.began; ctx.Err() == nil; {
		if h.served() != h.self { // removed by the other members
			return h.finish(ctx, step{remove: h.self})
		}
		h.observe(ctx, nil)
		if ctx.Err() != nil {
			break
		}
		_, now := h.next()
		if now != blocked {
			blocked = now
			since = time.Now()
			if blocked == noSuccessor {
				h.logger.Info("waiting for the nodes that stay to copy the data")
			}
		}
		learner := find(h.peers, h.self).Learner
		late := time.Since(since) > absenceTimeout
		switch {
		case len(h.states) > 1 && time.Since(h.progress.get().leavingSince) < signalSkew:
		case blocked == fullShutdown && !h.othersDrain():
			// Unresponsive members may just be busy replicating, so wait for them until the handover deadline.
			unknown = h.unaccounted(ctx)
			if len(unknown) == 0 {
				h.logFullStop()
				return nil
			}
		case blocked == noQuorum && late && !learner:
			return h.atRisk("the store has no quorum")
		case learner && blocked != fullShutdown && time.Since(h.began) > absenceTimeout:
			return nil // a non-voter without a departure record is replaced like a crashed member
		case blocked == noObstacle:
			var taken step
			taken, h.failed = h.step(ctx)
			if taken.depart == h.self || taken.remove == h.self {
				return h.finish(ctx, taken)
			} else if taken != (step{}) {
				continue
			}
		}
		_ = clock.Sleep(ctx, handoverInterval)
	}
	if blocked == fullShutdown && len(unknown) > 0 {
		return h.atRisk(describeUnreachable(unknown) + ", and may still be running")
	}
	return h.timedOut(blocked)
}

// observe refreshes h.departure from the states of the other nodes. listed is the store's current membership; if it is
// nil, observe uses the membership from the most up-to-date state.
func (h *handover) observe(ctx context.Context, listed []peer) {
	states := h.poll(ctx, listed)
	if ctx.Err() != nil {
		return // the responses are incomplete
	}
	newest, led := remote.Best(states)
	if listed == nil {
		listed = slices.Clone(newest.Peers)
		if newest.Member == 0 {
			listed = slices.Clone(h.peers)
		}
	}
	h.leader = 0
	h.joining = false
	if led {
		h.leader = newest.Member
	}
	for i := range listed {
		p := &listed[i]
		p.Leaving = p.Leaving || find(h.peers, p.ID).Leaving
		p.Away = 0
		if !update(p, states, newest.Applied) {
			p.Away = 1
		}
	}
	for _, other := range states {
		h.joining = h.joining || other.Eligible && !isSuccessor(find(listed, other.Member))
	}
	// Shuffle, so that a retry picks another successor if one refuses promotion or leadership.
	rand.Shuffle(len(listed), func(i, j int) { listed[i], listed[j] = listed[j], listed[i] })
	h.peers = listed
	h.states = states
	h.overdue = time.Since(h.began) > successorTimeout
}

// poll returns the states of all nodes known to this node or to any node that responds.
func (h *handover) poll(ctx context.Context, listed []peer) map[string]state {
	own := h.state()
	h.cluster = cmp.Or(h.cluster, own.Cluster)
	// Gossip may connect two stores that share a secret. The membership of the other would show this member as removed.
	ofOtherStore := func(_ string, other state) bool {
		return h.cluster != 0 && other.Cluster != 0 && other.Cluster != h.cluster
	}
	members := slices.Concat(listed, h.peers) // listed knows which members have returned
	states := map[string]state{own.Address: own}
	polled := map[string]bool{own.Address: true}
	for range 2 { // the second round queries the nodes that only others know
		known := slices.Concat(h.Others(members), slices.Collect(maps.Keys(h.nodes)))
		for _, other := range states {
			known = slices.Concat(known, h.Others(other.Peers), other.Gossiped)
		}
		var expected, exiting []string // the address of a node that has exited may drop packets
		for _, address := range known {
			p := peer{}
			if i := slices.IndexFunc(members, func(p peer) bool { return p.Address == address }); i >= 0 {
				p = members[i]
			}
			switch {
			case polled[address]:
			case p.Departed || p.ID == 0 && h.nodes[address]:
				exiting = append(exiting, address)
			default:
				expected = append(expected, address)
			}
			polled[address] = true
		}
		maps.Copy(states, h.Network.States(ctx, expected))
		maps.Copy(states, h.Network.StatesWithin(ctx, remote.StateTimeout/5, exiting))
		maps.DeleteFunc(states, ofOtherStore)
	}
	for address := range polled {
		other, responds := states[address]
		h.nodes[address] = other.Stopping || !responds && h.nodes[address]
	}
	return states
}

// step takes the lock, replans from the current membership, and makes one change. It goes through the leader, because
// the local member cannot confirm its own removal. It returns the zero step if nothing changed.
func (h *handover) step(ctx context.Context) (taken step, err error) {
	leader := h.leader
	client, err := h.Network.Connect([]string{cmp.Or(find(h.peers, leader).Address, h.peering.Address)}, zap.NewNop())
	if err != nil {
		return step{}, err
	}
	defer client.Close()
	err = exclusively(ctx, client, func(ctx context.Context) error {
		reading, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		members, err := client.MemberList(reading)
		if err != nil {
			return err
		}
		departures, err := readDepartures(reading, client)
		if err != nil {
			return err
		}
		var listed []peer
		for _, m := range members.Members {
			listed = append(listed, peer{
				ID: m.ID, Name: m.Name, Address: addressOf(m.PeerURLs),
				Learner: m.IsLearner, Departed: departures[m.ID] != 0,
			})
		}
		h.observe(ctx, listed)
		if ctx.Err() != nil || h.leader != leader {
			return ctx.Err()
		}
		next, _ := h.next()
		h.begun = h.begun || next.promote != 0 || next.remove != 0
		if err := apply(ctx, client, next); err != nil {
			return err
		}
		taken = next
		h.logStep(h.peers, next)
		return nil
	})
	return taken, err
}

// finish completes a handover after its last step.
func (h *handover) finish(ctx context.Context, last step) error {
	if last.remove == 0 {
		return nil
	}
	if m := h.progress.get().member; m != nil {
		// etcd would accept requests for another second, and never respond to them.
		_ = h.unlessHung(func() { // Close reports a hung disk
			_ = m.do(func() error { // a failed member has stopped already
				m.etcd.Server.HardStop()
				return nil
			})
		})
	}
	h.logger.Info("this node has handed over its part of the store, and its disk is no longer needed")
	// Linger, so that a client that knows only departing members can discover the new ones at its next poll.
	_ = clock.Sleep(ctx, max(checkInterval+signalSkew-time.Since(h.progress.get().leavingSince), signalSkew))
	return nil
}

// othersDrain reports whether another node is still draining requests, and therefore still needs the quorum.
func (h *handover) othersDrain() bool {
	for _, other := range h.states {
		if other.Leaving && !other.Stopping {
			return true
		}
	}
	return false
}

// unaccounted returns the names of the members that may be running, hung or partitioned, and would have no quorum
// without this one. Only an announcement or a refused connection proves that a member has stopped.
func (h *handover) unaccounted(ctx context.Context) []string {
	if find(h.peers, h.self).Learner {
		return nil
	}
	unknown := slices.DeleteFunc(slices.Clone(h.peers), func(p peer) bool {
		_, responds := h.states[p.Address]
		return responds || p.Leaving || p.Departed || refusesConnections(ctx, p.Address)
	})
	if count(unknown, isVoter) > count(h.peers, isVoter)/2 {
		return nil
	}
	return remote.Names(unknown)
}

// refusesConnections reports whether the host at address is up, but the node's process is not.
func refusesConnections(ctx context.Context, address string) bool {
	conn, err := (&net.Dialer{Timeout: remote.StateTimeout}).DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, platform.ErrConnRefused)
}

func (h *handover) logFullStop() {
	voters := remote.Names(h.peers, isVoter)
	needs := "the disk of " + list(voters)
	if len(voters) > 1 {
		needs = fmt.Sprintf("the disks of at least %d of %s", len(voters)/2+1, list(voters))
	}
	h.logger.Warn("no other node that may hold data is known to stay up: the restart of the cluster needs "+needs,
		zap.String("dir", h.dir))
}

// timedOut returns the result of a handover that did not finish.
func (h *handover) timedOut(blocked obstacle) error {
	switch {
	case blocked == fullShutdown:
		h.logFullStop()
	case find(h.peers, h.self).Learner:
	case hasQuorum(h.peers, isActive):
		h.logger.Warn("the handover did not finish, but the other voters have a quorum. If this node will not return, "+
			"run klatch members remove "+h.peering.Node, zap.Error(h.failed))
	case blocked == noSuccessor:
		return h.atRisk("the nodes that stay have not copied the data in time")
	case h.failed != nil:
		return h.atRisk(h.failed.Error())
	default:
		return h.atRisk("the store has no leader")
	}
	return nil
}

func (h *handover) atRisk(reason string) error {
	return fmt.Errorf("the handover of the store did not finish: %s. "+
		"The quorum and the latest writes may depend on %s: "+
		"keep it, and start this node again, and any other voter that is down. Only if most voters are lost for good, "+
		"stop all nodes and run klatch store recover %[2]s", reason, h.dir)
}

// logStep logs a completed membership change.
func (s *nodeStore) logStep(peers []peer, taken step) {
	for text, id := range map[string]uint64{
		"promoted a learner to a voter":                          taken.promote,
		"removed a member from the store":                        taken.remove,
		"transferred the leadership":                             taken.transfer,
		"recorded a departure; the other voters keep the quorum": taken.depart,
	} {
		if p := find(peers, id); p.ID != 0 {
			s.logger.Info(text, zap.String("member", cmp.Or(p.Name, p.Address)))
		}
	}
}
