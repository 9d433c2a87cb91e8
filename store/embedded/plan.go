package embedded

import (
	"slices"
	"time"

	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

const (
	// pairGrace is how long two voters wait for a third. Two voters are worse than one: losing either loses the quorum.
	pairGrace = 10 * time.Second
	// restartGrace is how long a gracefully stopped node remains a member. A restart within it moves no data. It is
	// much shorter than Peering.ReplaceAfter, because a node that was stopped on purpose often never returns.
	restartGrace = 15 * time.Second
	// maxSpares limits the learners beyond store.voters. The leader sends every write to each of them.
	maxSpares = 3
)

// step is a single membership change. At most one field is set; the zero value is a no-op.
type step struct {
	promote  uint64 // learner to promote to voter
	remove   uint64 // member to remove; its node must rejoin
	transfer uint64 // voter to transfer leadership to
	depart   uint64 // member that records its departure, and remains in the Raft configuration
}

// plan returns the leader's next membership change. Every step leaves the store operational, so the leader may crash
// after any of them. even is how long the voter count has been even.
func plan(peers []peer, leader uint64, want *embedding.Peering, even time.Duration) step {
	gone := func(p peer) bool { return isGone(p, want) }
	voters, learners := ids(peers, isVoter), ids(peers, isLearner)
	goneVoters, goneLearners := ids(peers, isVoter, gone), ids(peers, isLearner, gone)
	ready := ids(peers, isLearner, isSuccessor)
	absentLearners := ids(peers, isLearner, not(isUp))
	timeout := pairGrace
	if count(peers, isLearner, isExpected) > len(ready) { // one will soon be the third voter
		timeout = catchUpGrace
	}
	// Do not shrink the voter set while a voter is leaving: the removed one might be its successor.
	settled := count(peers, isVoter, isUp, not(isActive)) == 0
	switch odd := len(voters)%2 == 1; {
	case len(learners) >= maxLearners && len(absentLearners) > 0:
		return step{remove: absentLearners[0]}
	case !odd && len(ready) > 0 && len(voters) < want.Voters: // completes the two-step changes below
		return step{promote: ready[0]}
	case len(goneVoters) > 0 && (!odd || len(ready) > 0 || len(goneVoters) > 1):
		return step{remove: goneVoters[0]}
	case settled && len(voters) > want.Voters: // the setting was lowered
		return step{remove: leastNeeded(peers, leader)}
	case len(ready) > 1 && len(voters)+2 <= want.Voters:
		return step{promote: ready[0]}
	case len(goneLearners) > 0 && (len(peers) > want.Voters || find(peers, goneLearners[0]).Departed):
		return step{remove: goneLearners[0]}
	case len(ready) > 0 && count(peers, isActive) > maxMembers(want):
		return step{remove: ready[0]} // a lost member returned after its replacement joined
	case settled && len(voters) == 2 && even > timeout:
		return step{remove: leastNeeded(peers, leader)}
	}
	return step{}
}

// leastNeeded returns the best voter to remove: the one that has been unreachable longest, and never the leader.
func leastNeeded(peers []peer, leader uint64) uint64 {
	var least peer
	for _, p := range remote.Filter(peers, isVoter, not(hasID(leader))) {
		if least.ID == 0 || p.Away > least.Away {
			least = p
		}
	}
	return least.ID
}

// maxMembers returns how many nodes hold the data: the voters, and spare learners that can replace them at once.
func maxMembers(want *embedding.Peering) int { return want.Voters + min(want.Voters, maxSpares) }

// vacant reports whether the store needs another member.
func vacant(peers []peer, want *embedding.Peering) bool {
	if count(peers, isLearner) >= maxLearners {
		return false
	}
	retained := count(peers, func(p peer) bool { return !isGone(p, want) })
	return retained < maxMembers(want) || count(peers, isExpected) < want.Voters
}

// departure is what a stopping member knows when it chooses its next step.
type departure struct {
	peers   []peer
	self    uint64
	leader  uint64 // 0 if no leader responds
	voters  int    // the store.voters setting
	joining bool   // a remaining node that is eligible to store data is still catching up
	begun   bool   // this member has changed the membership, so it must remove itself
	overdue bool   // stop waiting for optional successors
}

// obstacle is the reason why a stopping member has no step to take.
type obstacle int

const (
	noObstacle   obstacle = iota
	fullShutdown          // all nodes that may hold data are stopping
	noQuorum              // too few voters respond
	noLeader              // an election is in progress
	noSuccessor           // too few of the remaining nodes have replicated the data yet
)

// next returns the next step for a stopping member, which may exit once it has departed or been removed. The caller
// holds the membership lock, which serializes concurrent departures.
//
// etcd cannot demote a voter, and a removed member must replicate all data again. A voter therefore remains in the
// Raft configuration if it is the only absent one, as in a rolling restart. Otherwise it promotes learners, transfers
// leadership and removes itself.
func (d departure) next() (step, obstacle) {
	self := find(d.peers, d.self)
	others := remote.Filter(d.peers, not(hasID(d.self)))
	voters := count(d.peers, isVoter)
	up := count(others, isVoter, isUp)
	successors := ids(others, isVoter, isSuccessor)
	spares := ids(others, isLearner, isSuccessor)
	replicas := len(successors) + len(spares)
	switch {
	case replicas == 0 && !d.joining:
		return step{}, fullShutdown
	case d.leader == 0 && !hasQuorum(d.peers, isUp):
		return step{}, noQuorum
	case d.leader == 0:
		return step{}, noLeader
	case self.ID == 0: // repeat the removal, which also makes it durable
		return step{remove: d.self}, noObstacle
	case self.Learner:
		return step{depart: d.self}, noObstacle
	}
	removable := not(hasID(d.leader))
	departed := ids(others, isVoter, isDeparted, removable)
	absent := ids(others, isVoter, not(isUp), removable)
	remainsVoter := !d.begun && voters%2 == 1 && up > voters/2 && len(successors) > 0 && len(departed) == 0
	remaining := count(others, isVoter, func(p peer) bool { return !p.Leaving && !p.Departed })
	target := min(d.voters, remaining+len(spares))
	target -= 1 - target%2 // an even number tolerates no more failures than the odd one below it
	last := step{remove: d.self}
	switch {
	case remainsVoter:
		last = step{depart: d.self}
	case d.joining && (replicas == 0 || !d.overdue && replicas < d.voters):
		return step{}, noSuccessor
	case len(departed) > 0:
		return step{remove: departed[0]}, noObstacle
	case len(spares) > 0 && (remaining < target || len(successors) == 0):
		return step{promote: spares[0]}, noObstacle
	case up <= (voters-1)/2 && len(absent) > 0: // the remaining voters would have no quorum
		return step{remove: absent[0]}, noObstacle
	case !isUp(find(d.peers, d.leader)) && d.leader != d.self: // it is about to exit
		return step{}, noLeader
	}
	if d.leader == d.self {
		return step{transfer: successors[0]}, noObstacle
	}
	return last, noObstacle
}

// hasQuorum reports whether a majority of the voters satisfies condition.
func hasQuorum(peers []peer, condition func(peer) bool) bool {
	return count(peers, isVoter, condition) > count(peers, isVoter)/2
}

func isVoter(p peer) bool    { return !p.Learner }
func isLearner(p peer) bool  { return p.Learner }
func isDeparted(p peer) bool { return p.Departed }

// isUp reports whether a member responds and counts toward the quorum. A departed one may exit at any moment.
func isUp(p peer) bool { return p.Away == 0 && !p.Departed }

// isActive reports whether a member is up and has not begun to stop.
func isActive(p peer) bool { return isUp(p) && !p.Leaving }

// isExpected reports whether a member is active or should be soon. A new learner does not respond as a member until it
// has received the data.
func isExpected(p peer) bool { return !p.Leaving && !isMissing(p) }

// isSuccessor reports whether a member can take over a vote or leadership.
func isSuccessor(p peer) bool { return isActive(p) && p.InStep }

// isGone reports whether a member has been unreachable long enough to be replaced.
func isGone(p peer, want *embedding.Peering) bool {
	return p.Away > 0 && (p.Away >= want.ReplaceAfter || p.Departed && p.Away >= restartGrace)
}

func hasID(id uint64) func(peer) bool {
	return func(p peer) bool { return p.ID == id }
}

func not(condition func(peer) bool) func(peer) bool {
	return func(p peer) bool { return !condition(p) }
}

// ids returns the IDs of the peers that satisfy all conditions.
func ids(peers []peer, conditions ...func(peer) bool) (found []uint64) {
	for _, p := range remote.Filter(peers, conditions...) {
		found = append(found, p.ID)
	}
	return found
}

// count returns the number of peers that satisfy all conditions.
func count(peers []peer, conditions ...func(peer) bool) int {
	return len(remote.Filter(peers, conditions...))
}

// find returns the peer with this ID, or the zero peer.
func find(peers []peer, id uint64) peer {
	if i := slices.IndexFunc(peers, hasID(id)); i >= 0 {
		return peers[i]
	}
	return peer{}
}
