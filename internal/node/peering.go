package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/membership/keyring"
	"klatch/internal/platform"
	"klatch/internal/secret"
	"klatch/store"
	"klatch/store/embedding"
)

// openSocket binds the gossip address. It must precede opening the store, which may share the socket.
func (n *Node) openSocket() (err error) {
	if n.config.Gossip == "" || n.config.Transport != nil {
		return nil
	}
	cfg := n.config
	logger := n.logger.Named("cluster")
	if cfg.Gossip == config.AutoGossip {
		n.socket, err = cluster.ListenNear(config.ResolveStoreServers(cfg.Store), cfg.Advertise, logger)
	} else {
		n.socket, err = cluster.Listen(cfg.Gossip, cfg.Advertise, cfg.Join, logger)
	}
	switch {
	case errors.Is(err, cluster.ErrInvalid) || errors.Is(err, cluster.ErrAdvertise):
		return config.Invalid(err)
	case errors.Is(err, platform.ErrAddrInUse) && n.config.Gossip != config.AutoGossip:
		return AddressInUse(n.config.Ref("gossip"), n.config.Gossip)
	case err != nil:
		return err
	}
	n.onStop.resources.pushCloser(n.socket.Close)
	if !n.config.Peered() {
		return n.socket.TLS().Close() // only the embedded store uses TLS on this address
	}
	return nil
}

// handoverTimeout bounds the handover of a stopping node's share of the store. Together with drain-grace and
// shutdownTimeout, it fits in the 60 s that the Compose file, the chart and the systemd unit allow.
const handoverTimeout = 30 * time.Second

// replaceVoterAfter is how long a voter of an embedded store may be down before a spare replaces it. It allows for a
// reboot.
const replaceVoterAfter = 10 * time.Minute

// handOver blocks until the store no longer depends on this node. It must be called after the node's last write.
func (n *Node) handOver(ctx context.Context) error {
	leaver, ok := n.storage.driver.(store.Leaver)
	if !ok || !n.Draining() { // a failed start is not a planned departure
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	return leaver.Leave(ctx)
}

// Membership exposes the cluster's administrative operations.
type Membership struct {
	*cluster.Cluster
	Keys  *keyring.Rotation
	store store.Conn
}

// RemoveMember implements admin.Cluster. It also removes the node from the embedded store, if it was a member.
func (m Membership) RemoveMember(ctx context.Context, name string) error {
	// A refusal must change nothing. A node in the minority of a partition serves nothing from memory, because the
	// failed nodes may still write. It would serve again if gossip had forgotten them.
	if checker, ok := m.store.(embedding.RemovalChecker); ok {
		if err := checker.CheckRemoval(name); err != nil {
			return err
		}
	}
	err := m.Cluster.RemoveMember(ctx, name)
	members, ok := m.store.(store.Peered)
	if !ok || err != nil && !errors.Is(err, cluster.ErrNotMissed) {
		return err
	}
	removed, failed := members.RemoveMember(ctx, name)
	if removed || failed != nil {
		return failed // the store may still list a node that the cluster has dropped
	}
	return err
}

// StoreMembers implements agent.Node.
func (n *Node) StoreMembers() []embedding.Member {
	if embedded, ok := n.storage.driver.(embedding.Lister); ok {
		return embedded.Members()
	}
	return nil
}

// peering returns the embedded store's peer configuration, or nil for any other store.
func (n *Node) peering() *embedding.Peering {
	if !n.config.Peered() {
		return nil
	}
	return &embedding.Peering{
		Node:     n.config.Name,
		Listener: n.socket.TLS(),
		Address:  n.socket.Address(),
		Seeds:    n.config.Join,
		Gossiped: n.gossiped,
		Secrets: func() []secret.Secret {
			if n.created.Load() {
				return n.keys.Secrets()
			}
			return n.secrets // the node is still starting
		},
		Voters:        n.config.StoreVoters,
		Bootstrap:     n.config.StoreBootstrap,
		ReplaceAfter:  replaceVoterAfter,
		MaxIndexBytes: int64(n.config.Memory / 2), // the largest share of the near cache; see yieldMemory
		Problems:      n.problems,
	}
}

// yieldMemory shrinks the near cache by what shares its memory, until ctx is done. That is the embedded store's key
// index, which cannot evict, and what the application caches keep. Those also get what the near cache does not use.
func (n *Node) yieldMemory(ctx context.Context) {
	embedded, hasIndex := n.storage.driver.(store.Peered)
	for clock.AwaitTick(ctx, time.Second) == nil {
		index := uint64(0)
		if hasIndex {
			measures, _ := embedded.Measure() // zero if this node holds no data
			index = uint64(measures.IndexBytes)
		}
		shared := n.config.ApplicationCacheBytes
		spare := shared - min(shared, index+n.records.Stats().Bytes)
		n.records.YieldMemory(index + n.appCaches.ShareMemory(spare))
	}
}

// gossiped returns the gossip addresses of the other live nodes.
func (n *Node) gossiped() (addresses []string) {
	if !n.created.Load() { // the store opens before the cluster
		return nil
	}
	for _, member := range n.cluster.Members() {
		if member.Alive && !member.Self {
			addresses = append(addresses, member.Address)
		}
	}
	return addresses
}

// AddressInUse returns the error for a setting whose address is bound by another process.
func AddressInUse(setting, address string) error {
	return fmt.Errorf("%s %s is in use by another process: stop it or choose another address", setting, address)
}
