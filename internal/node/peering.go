package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/membership/keyring"
	"klatch/internal/record/coherence"
	"klatch/internal/sys/platform"
	"klatch/internal/sys/secret"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// openSocket opens the address for gossip before the store, because the store may use it too.
func (n *Node) openSocket() (err error) {
	if n.config.Gossip == "" || n.config.Transport != nil {
		return nil
	}
	n.socket, err = cluster.Listen(cluster.Options{
		Bind: n.config.Gossip, Advertise: n.config.Advertise, Seeds: n.config.Join, Logger: n.logger.Named("cluster"),
	})
	switch {
	case errors.Is(err, cluster.ErrInvalid) || errors.Is(err, cluster.ErrAdvertise):
		return fmt.Errorf("%w: %w", config.ErrInvalid, err)
	case errors.Is(err, platform.ErrAddrInUse):
		return AddressInUse("gossip", n.config.Gossip)
	case err != nil:
		return err
	}
	n.resources.pushCloser(n.socket.Close)
	if !n.config.Peered() {
		return n.socket.TLS().Close() // no other part of the node uses TLS at this address
	}
	return nil
}

// handoverTimeout limits how long a stopping node hands over its part of the store. With drain-grace and
// shutdownTimeout it fits into the 60 s that the Compose file, the chart and the systemd unit allow.
const handoverTimeout = 30 * time.Second

// handOver returns when the store no longer depends on this node. It must follow the node's last write.
func (n *Node) handOver(ctx context.Context) error {
	leaver, ok := n.store.(store.Leaver)
	if !ok || proto.NodeState(n.state.Load()) != proto.Draining { // a failed start is no planned departure
		return nil
	}
	if n.problems.Has(health.StoreMoved) { // no data depends on this member, and its peers may run another store by now
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), handoverTimeout)
	defer cancel()
	return leaver.Leave(ctx)
}

// Membership is the cluster as operators manage it.
type Membership struct {
	*cluster.Cluster
	Keys    *keyring.Rotation
	Checker *coherence.Checker
	store   store.Conn
}

// Forget implements api.Membership. If the node had data of the store, the store forgets it too.
func (m Membership) Forget(ctx context.Context, name string) error {
	err := m.Cluster.Forget(ctx, name)
	members, ok := m.store.(store.Peered)
	if !ok || err != nil && !errors.Is(err, cluster.ErrNotMissed) {
		return err
	}
	removed, failed := members.RemoveMember(ctx, name)
	if removed || failed != nil {
		return failed // the store may know a node that the others no longer miss
	}
	return err
}

// peering returns what the store needs to work with the stores of other nodes. It returns nil if the store is of another kind.
func (n *Node) peering(secrets []secret.Secret) *store.Peering {
	if !n.config.Peered() {
		return nil
	}
	return &store.Peering{
		Node:     n.config.Name,
		Listener: n.socket.TLS(),
		Address:  n.socket.Address(),
		Seeds:    n.config.Join,
		Gossiped: n.gossiped,
		Secrets: func() []secret.Secret {
			if rotation := n.rotation.Load(); rotation != nil {
				return rotation.Secrets()
			}
			return secrets // the node is still starting
		},
		Voters:       n.config.StoreVoters,
		ReplaceAfter: n.config.StoreReplaceAfter,
		Problems:     n.problems,
	}
}

// gossiped returns the gossip addresses of the other live nodes.
func (n *Node) gossiped() (addresses []string) {
	if n.rotation.Load() == nil { // the store opens before the engine, and n.cluster is not set yet
		return nil
	}
	for _, member := range n.cluster.Members() {
		if member.Alive && !member.Self {
			addresses = append(addresses, member.Address)
		}
	}
	return addresses
}

// AddressInUse returns the error for the address of a setting that another process has bound.
func AddressInUse(key, address string) error {
	return fmt.Errorf("--%s %s is in use by another process: stop it or choose another address", key, address)
}
