package remote

import (
	"time"
)

// statePath is where each node serves its state to the others.
const statePath = "/klatch/state"

// State is what a node reports to other nodes about its part in the store. Older releases ignore fields that they do
// not know.
type State struct {
	Node    string
	Address string
	Member  uint64 // the id of its member; 0: it has none that serves
	Leader  uint64 // the member that leads; 0: unknown
	Applied uint64 // the last entry of the log that the member has applied
	Vacant  bool   // the leader wants one more member
	Used    int64  // the leader says how many bytes of records the store has; 0: not known
	NoDisk  bool   // the store needs the member of this node, but its disk is full
	Peers   []Peer // all members that the node knows
	// Revision is the revision of the data of this node, or 0 if it has none. It shows which store the data belongs to, see RecoveryStep.
	Revision int64
	// Saved is the id of the member that has written the data of this node. Only a copy of its directory has the same one.
	Saved uint64

	Cluster  uint64 // etcd's ID of the store that Member belongs to
	Eligible bool   // the node may hold data, and is not leaving
	Leaving  bool   // the node has begun a graceful stop
	Stopping bool   // it has finished its requests, and only hands over its part of the store
	// Gossiped has the addresses of the live nodes, once the node is leaving. Members that stop together then know the
	// same possible successors, even those that gossip has not announced to all of them yet.
	Gossiped []string `json:",omitempty"`

	DiskLatency time.Duration // median of the recent synchronous writes of the member
	Bypassed    bool          // the node uses the store through another member, because reads are slow on its own
	Distrusts   uint64        // the leader, if this follower finds it degraded; else 0

	// Log is the end of the Raft log that the node found at its start.
	Log Log `json:",omitzero"`
	// Seen has the highest Applied that the node has seen of each member, by its ID. It exposes a disk rollback.
	Seen map[uint64]uint64 `json:",omitempty"`
}

// Log describes the Raft log of a stopped member.
type Log struct {
	Term, Index uint64 // of the last entry
	Committed   uint64 // the last entry that is known to be committed
	Waiting     bool   // the member has not started yet
}

// Peer is a member of the store.
type Peer struct {
	ID      uint64
	Name    string // of its node; empty: it has never started
	Address string
	Learner bool
	Away    time.Duration // since its last reply; 0: it is reachable
	InStep  bool          // it has nearly all that the asking member has

	Leaving  bool // it had begun a graceful stop at its last response
	Departed bool // it has recorded its graceful stop in the store, and has not returned
}

// Leads reports whether the node is the leader of the store.
func (s State) Leads() bool { return s.Member != 0 && s.Member == s.Leader }

// RecoveryStep distinguishes stores. Each recovery raises the revision by a random multiple of it, and no number of
// writes does. So if the revisions of two nodes are further apart than half a step, they have different stores, and the
// higher one is newer.
const RecoveryStep = 1 << 40

// NewerThan reports whether a node has data of a newer store than another one.
func (s State) NewerThan(other State) bool { return s.Revision-other.Revision > RecoveryStep/2 }

// Best returns the most up-to-date state. led reports whether it comes from the leader.
func Best(replies map[string]State) (newest State, led bool) {
	for _, reply := range replies {
		if newest.NewerThan(reply) {
			continue
		}
		if reply.NewerThan(newest) || reply.Leads() && !newest.Leads() ||
			reply.Leads() == newest.Leads() && reply.Applied > newest.Applied {
			newest = reply
		}
	}
	return newest, newest.Leads()
}
