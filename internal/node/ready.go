package node

import (
	"context"
	"slices"
	"strings"
	"time"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// Ready implements agent.Node. A joined node is ready unless it has a node-local problem, in which case state is the
// problem's name. Ready takes no locks and does no I/O, so /readyz responds even if the rest of the node hangs.
func (n *Node) Ready() (ready bool, state string) { return n.readyDespite() }

// ReadyWithoutStore is like Ready for a listener that keeps working when the store does not. It ignores the problems
// that an outage gives all nodes at once. With each of the others, some peer does better.
func (n *Node) ReadyWithoutStore() (ready bool, state string) {
	return n.readyDespite(health.Isolated, health.Bootstrapping, health.StoreWaiting,
		health.StoreLost, health.StoreReplaced, health.StoreRestoring)
}

// ReadyAsFallback implements agent.Node. A node that has reached its store must finish joining first: the store may
// have been emptied, and users would lose their cookies.
func (n *Node) ReadyAsFallback() bool {
	if n.stopping.Load() {
		return false
	}
	s := proto.NodeState(n.state.Load())
	return s == proto.Ready || s == proto.Joining && !closed(n.storage.observed.Up())
}

func (n *Node) readyDespite(ignored ...health.Kind) (ready bool, state string) {
	s := proto.NodeState(n.state.Load())
	if s == proto.Draining {
		return false, s.String()
	}
	if n.stopping.Load() {
		return false, "stopped"
	}
	for _, problem := range n.problems.Now() {
		if problem.Kind.NotReady && !slices.Contains(ignored, problem.Kind) {
			return false, problem.Kind.Name
		}
	}
	return s == proto.Ready, s.String()
}

// slowStart is longer than a node takes to become ready if it can read its records.
const slowStart = 5 * time.Second

// explainShardWait logs once that a failed shard keeps the node from becoming ready. The problem alone does not say so,
// because the nodes that keep serving report it too.
func (n *Node) explainShardWait(ctx context.Context) {
	for clock.Sleep(ctx, slowStart) == nil && proto.NodeState(n.state.Load()) == proto.Joining {
		for _, problem := range n.problems.Now() {
			if problem.Kind == health.StorePartial {
				n.logger.Warn("not ready yet: this node waits for a part of the store, and then starts by itself: " +
					problem.Text)
				return
			}
		}
	}
}

// clusterInterval is how often a node runs checkCluster.
const clusterInterval = 250 * time.Millisecond

// watchCluster runs checkCluster periodically until ctx is done.
func (n *Node) watchCluster(ctx context.Context) {
	for clock.AwaitTick(ctx, clusterInterval) == nil {
		n.checkCluster()
	}
}

// checkCluster updates the peer-related problems.
func (n *Node) checkCluster() {
	n.problems.SetIf(n.cluster.NameTaken(), health.NameTaken, // by an older node
		"another live node is also named %s: start this node with another --name", n.config.Name)

	low, high := n.clocks.Compare()
	skew := max(low.Abs(), high.Abs()).Round(time.Millisecond)
	outvoted := low > 0 || high < 0
	n.problems.SetIf(outvoted, health.ClockOff,
		"the clock of this node differs by %s from the clocks of the other nodes: synchronize it with NTP", skew)
	n.problems.SetIf(skew > 0 && !outvoted, health.ClocksDiffer,
		"the clocks of the nodes differ by %s, and no majority shows which are right: synchronize all with NTP", skew)

	// A node that its peers cannot reach sees their changes only through the store. Without seeds, that is a valid
	// deployment, so reachability reports it and the node stays ready.
	triedBy := n.cluster.MembersUnableToConnect()
	n.problems.SetIf(len(triedBy) > 0 && !n.config.SeedsInStore(), health.Unreachable,
		"no other node can connect to this node at %s (tried by %s): start it with --advertise=IP:PORT, "+
			"the address at which they reach it, and let them connect by TCP and UDP",
		n.cluster.Address(), strings.Join(triedBy, ", "))

	blocked := n.cluster.UDPBlocked()
	n.problems.SetIf(len(blocked) > 0, health.UDPBlocked,
		"UDP datagrams from %s do not reach this node at %s, so membership relies on TCP alone: "+
			"open that port for UDP, and check that datagrams of 1400 bytes pass",
		strings.Join(blocked, ", "), n.cluster.Address())

	// An isolated node stays so until its writes recover, or it would be ready and refuse them all.
	if !n.problems.Has(health.Isolated) || !n.storage.observed.Recovering() {
		n.checkIsolation()
	}
}
