package node

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/membership/keyring"
	"klatch/internal/membership/liveness"
	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
)

// reachability explains why nodes that share a store cannot reach each other.
type reachability struct {
	config   *config.Config
	cluster  *cluster.Cluster
	keeper   keyring.Keeper
	problems *health.Problems
	relayed  *atomic.Pointer[[]string] // see membership.relayed
}

const (
	// listenAdvice is the advice for a node that does not listen on the network.
	listenAdvice = "set --gossip (in Go, Config.Gossip) to 0.0.0.0:7946"
	// oneHostAdvice follows it for a node that does not listen at all.
	oneHostAdvice = ", or to 127.0.0.1:0 if all nodes are on one host"
)

// seek tries to contact nodes that share the store but are not members, and reports those that remain
// unreachable.
func (r reachability) seek(nodes []liveness.Node) {
	var addresses, living, relayed []string
	for _, n := range nodes {
		addresses = append(addresses, n.Address)
		if n.Renews {
			living = append(living, r.diagnose(n))
		}
		if n.Renews && slices.Contains(r.cluster.RelayedMembers(), n.Name) {
			relayed = append(relayed, n.Name)
		}
	}
	r.relayed.Store(&relayed)
	r.cluster.SetJoinAddresses(addresses)
	text := ""
	if len(relayed) > 0 {
		text = fmt.Sprintf("the link from %s to %s is broken, so notifications are relayed by gossip, "+
			"and all reads go to the store: %s", r.config.Name, health.NameNodes(relayed), strings.Join(living, "; "))
	} else if len(living) > 0 && r.config.Gossip == "" && !slices.ContainsFunc(nodes, mayGossip) {
		text = "gossip is turned off on this node and on the others that use its store, so all reads go to the " +
			"store, and events stay on their node. Unless that is intended, " + listenAdvice + oneHostAdvice
	} else if len(living) > 0 {
		text = "these nodes use the same store, but are unreachable from this node, so all reads go to the store: " +
			strings.Join(living, "; ")
	} else if triedBy := r.cluster.MembersUnableToConnect(); len(triedBy) > 0 && r.config.SeedsInStore() {
		text = fmt.Sprintf("no other node can connect to this node at %s (tried by %s), so all reads go to the store: "+
			"open that port for TCP and UDP. If the address is loopback, %s; behind NAT, set --advertise",
			r.cluster.Address(), strings.Join(triedBy, ", "), listenAdvice)
	}
	r.problems.Set(health.PeerUnreachable, text)
}

// mayGossip reports false if the record of a node says that it has gossip turned off.
func mayGossip(n liveness.Node) bool {
	at, err := netip.ParseAddrPort(n.Address)
	return err != nil || at.Port() != 0
}

// relayedPeers returns agent.Report.Relayed.
func (m *membership) relayedPeers() []string {
	running := m.relayed.Load()
	return slices.DeleteFunc(m.cluster.RelayedMembers(), func(name string) bool {
		return running == nil || !slices.Contains(*running, name)
	})
}

// diagnose names an unreachable node, the likely cause and the remedy.
func (r reachability) diagnose(n liveness.Node) string {
	at, invalid := netip.ParseAddrPort(n.Address)
	own, _ := netip.ParseAddrPort(r.cluster.Address())
	advice := fmt.Sprintf("open port %d on %s for TCP and UDP, and port %d on %s, the address of this node",
		at.Port(), at.Addr(), own.Port(), own.Addr())
	switch err := r.cluster.JoinError(n.Address); {
	case invalid != nil:
		return n.Name + " has an unreadable address in the store: give all nodes the same --store.key-file"
	case at.Port() == 0:
		return n.Name + " has gossip turned off: " + listenAdvice + " there" + oneHostAdvice
	case own.Port() == 0:
		advice = "this node has gossip turned off: " + listenAdvice + oneHostAdvice
	case errors.Is(err, cluster.ErrOtherKey) && r.config.ClusterSecret != "":
		advice = "it has a different cluster secret: give all nodes the same " + secret.VariableName
	case errors.Is(err, cluster.ErrOtherKey):
		advice = "it has a different cluster secret, and this node has " + r.secretSource() +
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
func (r reachability) secretSource() string {
	switch keeper := r.keeper.(type) {
	case secret.File:
		return "the one in " + string(keeper)
	case keyring.Stored:
		return "the one in the store"
	}
	return "a random one"
}
