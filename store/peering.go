package store

import (
	"context"
	"net"
	"time"

	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
)

// Peering is what a node provides to a driver that stores data on the cluster's own nodes. Only drivers in this module
// can use it.
type Peering struct {
	// Node is the name of this node, unique among the live nodes of the cluster.
	Node string
	// Listener accepts the TLS connections that peers open to Address, before the handshake. The driver serves them
	// until the store is closed. If a connection has a Proven method, the driver calls it once the peer has presented
	// its certificate.
	Listener net.Listener
	// Address is the IP:port at which other nodes reach Listener. It may change when the node restarts.
	Address string
	// Seeds are the host:port addresses from the join setting, possibly including this node's own. If there are none,
	// the node runs standalone.
	Seeds []string
	// Gossiped returns the addresses of the peers that are alive according to gossip. It may be nil.
	Gossiped func() []string
	// Secrets returns the cluster secrets, primary first. They may change while the store is open.
	Secrets func() []secret.Secret
	// Voters is the maximum number of voting members: 1, 3 or 5. If it is 0, this node is a client only and never
	// becomes a member.
	Voters int
	// ReplaceAfter is how long a voter may be unreachable before another node replaces it.
	ReplaceAfter time.Duration
	// Problems receives the conditions that need an operator's attention. It may be nil.
	Problems *health.Problems
}

// Describer is a Conn that can describe its status to operators.
type Describer interface {
	// Describe summarizes in one or two sentences where the data is and which failures the store currently tolerates.
	Describe(ctx context.Context) string
}

// Peered is a Conn that stores its data on the cluster's own nodes.
type Peered interface {
	// RemoveMember removes a failed node from the store's membership. It reports false if no unreachable member has
	// that name.
	RemoveMember(ctx context.Context, node string) (bool, error)
	// Voters returns the names of the voting members, as last seen by this node. It does not block.
	Voters() []string
	// Restarting reports whether this node's part of the store has yet to restart with the node's current secrets.
	Restarting() bool
	// Measure returns this node's storage statistics, or false if the node is only a client.
	Measure() (Measures, bool)
}

// Leaver is a Conn that may hold part of the store and hands it over to other nodes during a graceful shutdown. Close
// without Leave is equivalent to a crash.
type Leaver interface {
	// BeginLeave announces the shutdown without blocking. The node keeps its current roles but is assigned no new ones.
	BeginLeave()
	// Leave blocks until the store no longer depends on this node, or no other node that can hold data remains up. If
	// ctx is done first, the error explains what is at risk and which command to run. Only Close may follow.
	Leave(ctx context.Context) error
}

// Measures are the storage statistics of one node.
type Measures struct {
	FileBytes int64 // size of the file
	UsedBytes int64 // part of the file that is in use
	Leads     bool  // whether this node is the leader
	Voters    int   // number of voting members; a majority must be up
}
