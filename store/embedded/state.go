package embedded

import (
	"slices"

	"klatch/store/internal/remote"
)

type (
	state = remote.State
	peer  = remote.Peer
)

// state returns what this node reports to other nodes.
func (s *Store) state() state {
	now := state{Node: s.peering.Node, Address: s.peering.Address, Revision: s.revision.Load(), Saved: s.saved.Load(), Peers: s.KnownPeers()}
	if m := s.member.Load(); m != nil && !s.room.memberOff() {
		server := m.etcd.Server
		now.Member, now.Leader, now.Applied = uint64(server.MemberID()), server.Lead(), server.AppliedIndex()
		now.Revision, now.Saved = m.revision(now.Revision), now.Member
		now.Peers = m.peers(now.Peers)
		now.Used, now.NoDisk = s.room.used.Load(), s.room.noDisk.Load()
		now.Vacant = now.Leads() && vacant(now.Peers, s.peering)
	}
	return now
}

// addresses returns the addresses of those peers that meet the condition.
func addresses(peers []peer, condition func(peer) bool) []string {
	var found []string
	for _, p := range peers {
		if condition(p) {
			found = append(found, p.Address)
		}
	}
	slices.Sort(found)
	return found
}

func isVoter(p peer) bool { return !p.Learner }
