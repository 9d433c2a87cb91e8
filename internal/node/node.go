package node

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/cache"
	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/document"
	"klatch/internal/membership/drift"
	"klatch/internal/node/agent"
	"klatch/internal/sessiondb"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// instance is what all components know about the run of a node that they belong to.
type instance struct {
	config   *config.Config
	self     proto.Sender // the incarnation is random, and new at each start
	now      func() time.Time
	skew     *clock.Skew // widens now by the clocks of the peers, for deadlines
	logger   *zap.Logger
	problems *health.Problems
	// servesAPI is also true for a Go program's servers without the setting http, since it may mount the API itself.
	servesAPI bool
}

// Node is one running member of a cluster.
type Node struct {
	instance
	servers Servers

	// The three layers, in the order of their construction.
	storage *storage
	membership
	*services

	// The components that watch them.
	storeDisk storeDisk
	rollbacks *rollbacks
	discovery *discovery
	agent     *agent.Agent
	settings  drift.Local
	files     Reloader
	reload    chan struct{} // signals an immediate file reload
	warm      chan struct{} // closed when warmUp has ended

	requests atomic.Int64 // in flight in Middleware
	lifecycle
}

// StoreReplaced returns a channel that is closed when a different, working store has replaced the node's. All in-memory
// state belongs to the old store, so the caller must stop this node and start a new one.
func (n *Node) StoreReplaced() <-chan struct{} { return n.storage.identity.Replaced() }

// Address returns the bound host:port for a setting, either gossip or an HTTP listener such as admin. Port 0 is
// resolved to the actual port. It returns "" if there is no such listener.
func (n *Node) Address(setting string) string {
	if setting == "gossip" && n.socket != nil {
		return n.socket.Address()
	}
	return n.servers.Address(setting)
}

// Sessions returns the sessions of the default tenant.
func (n *Node) Sessions() *sessiondb.Manager { return n.sessions }

// StoreLost reports whether the cluster's store is missing or empty.
func (n *Node) StoreLost() bool { return n.storage.identity.Lost() }

// Name implements agent.Node.
func (n *Node) Name() string { return n.config.Name }

// DescribeStore implements agent.Node.
func (n *Node) DescribeStore(ctx context.Context) string {
	if described, ok := n.storage.driver.(store.Describer); ok {
		return described.Describe(ctx)
	}
	return ""
}

// Documents returns the documents of the default tenant.
func (n *Node) Documents() *document.Manager { return n.documents }

// Caches returns the hub of the program's caches.
func (n *Node) Caches() *cache.Hub { return n.caches }

// Peers returns the cluster's members and RPC transport.
func (n *Node) Peers() cluster.Peers { return n.cluster }

func (n *Node) logServing() {
	var fields []zap.Field
	for _, l := range n.config.ClientListeners() {
		fields = append(fields, zap.String(l.Key, n.Address(l.Key)))
	}
	n.logger.Info("serving", append(fields,
		zap.String("gossip", cmp.Or(n.Address("gossip"), "off")), zap.String("store", store.Redact(n.config.Store)))...)
	for _, value := range n.config.Insecure {
		n.logger.Warn("--insecure=" + value + ": " + config.InsecureRisk(value))
	}
}

// await blocks until done is closed. It returns false if ctx ends first.
func await(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
