package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"klatch/cluster"
	"klatch/internal/membership/keyring"
	"klatch/internal/membership/liveness"
	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// claimName returns an error if another live node has this node's name. It probes the address in that node's record. A
// crashed process does not respond, so it can be restarted immediately.
func (e *engine) claimName(ctx context.Context) error {
	if e.socket == nil {
		return nil
	}
	other, err := liveness.Find(ctx, e.nodeStore, e.nodeRecordKeys(), e.config.Name)
	if err != nil || !cluster.Lives(ctx, e.config.Cluster, secret.GossipKeys(e.secrets), other.Address,
		other.Incarnation) {
		return nil
	}
	return e.nameTaken(other)
}

// awaitRegistration waits briefly for this node's record to be stored, so that peers learn of the node even if it is
// killed right after its first write. It returns immediately if the store is known to be down.
func (n *Node) awaitRegistration(ctx context.Context) {
	if n.storeWatch.known.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	await(ctx, n.liveness.Ready())
}

// refuse makes [Node.Run] return err, the reason why the cluster rejected this node.
func (e *engine) refuse(err error) {
	select {
	case e.refused <- err:
	default: // already stopping
	}
}

func (e *engine) nameTaken(other proto.NodeRecord) error {
	return fmt.Errorf("%s: the live node at %s is also named %s: start this node with another --name, "+
		"or stop the other one first",
		health.NameTaken.Name, other.Address, e.config.Name)
}

// nodeRecordKeys returns the keys that encrypt the addresses and public keys in node records.
func (e *engine) nodeRecordKeys() liveness.Keys {
	if e.scanStore == nil {
		return nil
	}
	return e.scanStore.Keys
}

// listenAdvice is the advice for a node that does not listen on the network.
const listenAdvice = "set --gossip (in Go, Config.Gossip) to 0.0.0.0:7946"

// seekUnreachable tries to contact nodes that share the store but are not members, and reports those that remain
// unreachable.
func (e *engine) seekUnreachable(nodes []liveness.Node) {
	var addresses, living []string
	for _, n := range nodes {
		addresses = append(addresses, n.Address)
		if n.Renews {
			living = append(living, e.diagnose(n))
		}
	}
	e.cluster.Seek(addresses)
	text := ""
	if len(living) > 0 {
		text = "these nodes use the same store, but are unreachable from this node, so all reads go to the store: " +
			strings.Join(living, "; ")
	} else if triedBy := e.cluster.Unreached(); len(triedBy) > 0 && e.config.SeedsInStore() {
		text = fmt.Sprintf("no other node can connect to this node at %s (tried by %s), so all reads go to the store: "+
			"open that port for TCP and UDP. If the address is loopback, %s; behind NAT, set --advertise",
			e.cluster.Address(), strings.Join(triedBy, ", "), listenAdvice)
	}
	e.problems.Set(health.PeerUnreachable, text)
}

// diagnose names an unreachable node, the likely cause and the remedy.
func (e *engine) diagnose(n liveness.Node) string {
	at, invalid := netip.ParseAddrPort(n.Address)
	own, _ := netip.ParseAddrPort(e.cluster.Address())
	advice := fmt.Sprintf("open port %d on %s for TCP and UDP, and port %d on %s, the address of this node",
		at.Port(), at.Addr(), own.Port(), own.Addr())
	switch err := e.cluster.SeekError(n.Address); {
	case invalid != nil:
		return n.Name + " has an unreadable address in the store: give all nodes the same --store.key-file"
	case at.Port() == 0:
		return n.Name + " has gossip turned off: " + listenAdvice + " there"
	case own.Port() == 0:
		advice = "this node has gossip turned off: " + listenAdvice
	case errors.Is(err, cluster.ErrOtherKey):
		advice = "it has a different cluster secret, and this node has " + e.secretSource() +
			": give all nodes the same secret file, or, with a network store, give none of them one"
	case errors.Is(err, cluster.ErrOtherCluster), errors.Is(err, cluster.ErrOtherRelease):
		advice = err.Error()
	case at.Addr().IsLoopback() || own.Addr().IsLoopback():
		advice = "a node on loopback is reachable only on its own host, which is the default if it reaches the store " +
			"there: " + listenAdvice + " on such nodes, and open that port for TCP and UDP"
	case at == own:
		advice = "this node has the same address, as containers on different hosts may: publish the port for TCP and " +
			"UDP, and set --advertise on each node to the address of its host"
	}
	return fmt.Sprintf("%s at %s: %s", n.Name, n.Address, advice)
}

// secretSource describes where this node keeps the cluster secret.
func (e *engine) secretSource() string {
	switch keeper := e.keeper.(type) {
	case secret.File:
		return "the one in " + string(keeper)
	case keyring.Stored:
		return "the one in the store"
	}
	return "a random one"
}
