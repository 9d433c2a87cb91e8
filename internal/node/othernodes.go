package node

import (
	"context"
	"fmt"
	"strings"

	"klatch/cluster"
	"klatch/internal/membership/liveness"
	"klatch/internal/sys/secret"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// claimName returns an error if another live node has this node's name. It probes the address in that node's record. A
// crashed process does not respond, so it can be restarted immediately.
func (e *engine) claimName(ctx context.Context) error {
	if e.socket == nil {
		return nil
	}
	other, err := liveness.Find(ctx, e.nodeStore, e.config.Name)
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

// seekUnreachable tries to contact nodes that share the store but are not members, and reports those that remain
// unreachable.
func (e *engine) seekUnreachable(nodes []liveness.Node) {
	var addresses, living []string
	for _, n := range nodes {
		addresses = append(addresses, n.Address)
		if n.Renews {
			living = append(living, fmt.Sprintf("%s at %s", n.Name, n.Address))
		}
	}
	e.cluster.Seek(addresses)
	e.problems.SetIf(len(living) > 0, health.PeerUnreachable,
		"these nodes use the same store, but are unreachable from this node: %s: let all nodes reach each other "+
			"at their --gossip addresses, by TCP and UDP, with the same --cluster and secret",
		strings.Join(living, ", "))
}
