// Package embedding defines what a node provides to the embedded store.
package embedding

import (
	"context"
	"net"
	"time"

	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
	"klatch/store"
)

// Peering is what a node provides to a driver that stores data on the cluster's own nodes.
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
	// Bootstrap names the nodes that must agree before the first of them starts a new cluster. If it is empty, only
	// klatch init starts one.
	Bootstrap []string
	// ReplaceAfter is how long a voter may be unreachable before another node replaces it.
	ReplaceAfter time.Duration
	// MaxIndexBytes is the memory budget for the index of all keys, if this node holds data. When the index reaches it,
	// the store is full. Zero means no limit.
	MaxIndexBytes int64
	// Problems receives the conditions that need an operator's attention. It may be nil.
	Problems *health.Problems
}

// Connector is the connector of the embedded store. Its Open method is for commands.
type Connector interface {
	store.Connector
	// CheckNode returns the error that OpenNode would return for the state of the directory. It changes nothing, and
	// needs neither Listener nor Address.
	CheckNode(peering *Peering) error
	// OpenNode is like Open, for a node.
	OpenNode(ctx context.Context, peering *Peering, opts store.OpenOptions) (store.Conn, error)
}
