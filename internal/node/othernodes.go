package node

import (
	"context"
	"fmt"

	"klatch/cluster"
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

// isRegistered implements trust.Options.Registered.
func (e *engine) isRegistered(ctx context.Context, peer proto.Sender) (bool, error) {
	return liveness.Registered(ctx, e.nodeStore, peer)
}

// reviewMembers compares the members with the store, after each read of its index of nodes.
func (e *engine) reviewMembers(names []string, unreachable []liveness.Node) {
	e.roster.Update(names, unreachable)
	e.gate.Review()
}
