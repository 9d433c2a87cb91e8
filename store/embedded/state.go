package embedded

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"
)

// statePath is where each node tells the others its state.
const statePath = "/klatch/state"

// state is what a node tells other nodes about its part in the store. Older releases ignore fields that they do not know.
type state struct {
	Node    string
	Address string
	Member  uint64 // the id of its member; 0: it has none that serves
	Leader  uint64 // the member that leads; 0: unknown
	Applied uint64 // the last entry of the log that the member has applied
	Vacant  bool   // the leader wants one more member
	Used    int64  // the leader says how many bytes of records the store has; 0: not known
	NoDisk  bool   // the store needs the member of this node, but its disk is full
	Peers   []peer // all members that the node knows
	// Revision is the revision of the data of this node, or 0 if it has none. It shows which store the data belongs to, see recoveryStep.
	Revision int64
	// Saved is the id of the member that has written the data of this node. Only a copy of its directory has the same one.
	Saved uint64
}

// peer is a member of the store.
type peer struct {
	ID      uint64
	Name    string // of its node; empty: it has never started
	Address string
	Learner bool
	Away    time.Duration // since its last answer; 0: it answers
	InStep  bool          // it has nearly all that the asking member has
}

// leads reports whether the node is the leader of the store.
func (s state) leads() bool { return s.Member != 0 && s.Member == s.Leader }

// serveState answers other nodes. Nodes without a member answer too, so that newcomers who know only them find the members.
func (s *Store) serveState(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s.state()) // fails only if the other node is gone
}

func (s *Store) state() state {
	now := state{Node: s.peering.Node, Address: s.peering.Address, Revision: s.revision.Load(), Saved: s.saved.Load(), Peers: s.knownPeers()}
	if m := s.member.Load(); m != nil && !s.room.memberOff() {
		server := m.etcd.Server
		now.Member, now.Leader, now.Applied = uint64(server.MemberID()), server.Lead(), server.AppliedIndex()
		now.Revision, now.Saved = m.revision(now.Revision), now.Member
		now.Peers = m.peers(now.Peers)
		now.Used, now.NoDisk = s.room.used.Load(), s.room.noDisk.Load()
		now.Vacant = now.leads() && vacant(now.Peers, s.peering)
	}
	return now
}

// knownPeers returns the members as they were when this node looked last. The caller must not change them.
func (s *Store) knownPeers() []peer {
	if known := s.peers.Load(); known != nil {
		return *known
	}
	return nil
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
