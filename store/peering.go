package store

import (
	"context"
	"net"
	"time"

	"klatch/internal/sys/secret"
	"klatch/internal/telemetry/health"
)

// Peering is what a driver gets from its node if the nodes of the cluster hold the data themselves. Only drivers of this module can
// use it.
type Peering struct {
	// Node is the name of this node. No other live node of the cluster has it.
	Node string
	// Listener gets the TLS connections that other nodes open to Address, before their handshake. The driver serves them until
	// the store is closed. If a connection has the method Proven, the driver calls it when the other side has shown its certificate.
	Listener net.Listener
	// Address is the IP:port at which other nodes reach Listener. It may change when the node restarts.
	Address string
	// Seeds are the addresses of other nodes as host:port, from the setting join. The address of this node may be among them. If the
	// list is empty, the node is alone.
	Seeds []string
	// Gossiped returns the addresses of the other nodes that gossip knows to be alive. It may be nil.
	Gossiped func() []string
	// Secrets returns the secrets of the cluster, the one to use first. They can change while the store is open.
	Secrets func() []secret.Secret
	// Voters is the maximum number of nodes that decide about writes: 1, 3 or 5. With 0, this node is only a client
	// of the others, and never becomes a member.
	Voters int
	// ReplaceAfter is how long such a node may be away before another one takes its place.
	ReplaceAfter time.Duration
	// Problems gets what operators must know. It may be nil.
	Problems *health.Problems
}

// Describer is a Conn that can tell operators how it is.
type Describer interface {
	// Describe says in one or two sentences where the data is, and which failures the store survives now.
	Describe(ctx context.Context) string
}

// Peered is a Conn that keeps its data in the nodes themselves.
type Peered interface {
	// RemoveMember removes a failed node from the members of the store. It reports false if no unreachable
	// member has this name.
	RemoveMember(ctx context.Context, node string) (bool, error)
	// Voters returns the names of the nodes that vote on writes, as this node saw them last. It does not block.
	Voters() []string
	// Restarting reports whether this node's part of the store has yet to restart with the node's current secrets.
	Restarting() bool
	// Measure returns false if this node only uses the data of other nodes.
	Measure() (Measures, bool)
}

// Leaver is a Conn that may hold a part of the store, and hands it over to other nodes before a graceful stop. Close
// without Leave is like a crash.
type Leaver interface {
	// BeginLeave announces the stop and returns at once. The node keeps its duties, but gets no new ones.
	BeginLeave()
	// Leave returns when the store no longer depends on this node, or when no other node that may hold data stays up.
	// If it cannot achieve that before ctx ends, its error says what is at risk and what to run. Only Close may follow.
	Leave(ctx context.Context) error
}

// Measures say how the data on one node is.
type Measures struct {
	FileBytes int64 // size of the file
	UsedBytes int64 // the part of it that has data
	Leads     bool  // this node decides about the order of writes
	Voters    int   // nodes that decide about writes; most of them must live
}
