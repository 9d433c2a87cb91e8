package embedded

import (
	"cmp"
	"fmt"
	"slices"
)

// A disk that was rolled back is consistent in itself, but the member has lost entries that it acknowledged.
// Raft assumes that this never happens: the member could elect a leader that lacks committed entries.

// findRollback returns errCorrupt if another node's state proves that the tail of the log was lost.
func findRollback(found saved, log *raftLog, states map[string]state) error {
	self := log.member
	voters := count(found.peers(""), isVoter)
	// No entry can be committed without the sole voter.
	sole := voters == 1 && found.hasVoter(self) && log.reconfigured <= found.applied
	for _, other := range states {
		known := other.Seen[self]
		sameStore := other.Member != 0 && other.Cluster == log.cluster || find(found.members, other.Saved).ID != 0 ||
			slices.ContainsFunc(other.Peers, hasID(self))
		if sole && sameStore {
			known = max(known, other.Applied, other.Log.Committed)
		}
		if known > log.last {
			return corrupt(fmt.Errorf("it was rolled back: its WAL ends at entry %d, but %s knows that it had entry %d",
				log.last, other.Node, known))
		}
	}
	return nil
}

// shouldAbstain reports whether a member should delay its start, so that the others elect a leader without its vote.
// After a restart of all nodes, no node remembers enough for findRollback. But if the members with the shortest logs
// abstain, the winner needs the vote of the member with the longest one.
func shouldAbstain(found saved, log *raftLog, states map[string]state) bool {
	ahead := map[uint64]bool{}
	reading := false // another node has not read its files yet
	for _, other := range states {
		if other.Leads() {
			return false
		}
		reading = reading || other.Log.Waiting && other.Saved == 0
		order := cmp.Or(cmp.Compare(other.Log.Term, log.term), cmp.Compare(other.Log.Index, log.last),
			cmp.Compare(other.Saved, log.member))
		if other.Saved != log.member && found.hasVoter(other.Saved) &&
			(!other.Log.Waiting || order > 0) {
			ahead[other.Saved] = true
		}
	}
	return reading || found.hasVoter(log.member) && len(ahead) > count(found.peers(""), isVoter)/2
}

func (s saved) hasVoter(id uint64) bool { return count(s.members, isVoter, hasID(id)) > 0 }
