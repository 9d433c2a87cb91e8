package node

import (
	"context"
	"fmt"
	"strings"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// maxClockError is the maximum skew from the cluster's median clock; beyond it, a node is not ready. Skew matters
// because each node checks deadlines and generates record versions with its own clock.
const maxClockError = time.Second

// Ready implements api.Node. A joined node is ready unless it has a node-local problem, in which case state is the
// problem's name. Ready takes no locks and does no I/O, so /readyz responds even if the rest of the node hangs.
func (n *Node) Ready() (ready bool, state string) {
	s := proto.NodeState(n.state.Load())
	if s == proto.Draining {
		return false, s.String()
	}
	for _, problem := range n.problems.Now() {
		if problem.Kind.NotReady {
			return false, problem.Kind.Name
		}
	}
	return s == proto.Ready, s.String()
}

// clusterInterval is how often a node runs checkCluster.
const clusterInterval = 250 * time.Millisecond

// watchCluster runs checkCluster periodically until ctx is done.
func (n *Node) watchCluster(ctx context.Context) {
	for clock.Sleep(ctx, clusterInterval) == nil {
		n.checkCluster()
	}
}

// checkCluster updates the peer-related problems.
func (n *Node) checkCluster() {
	n.checkName()
	n.checkClock()
	n.checkAddress()
	n.checkIsolation()
}

// checkName reports a problem if an older live node has the same name.
func (n *Node) checkName() {
	text := ""
	if n.cluster.NameTaken() {
		text = fmt.Sprintf("another live node is also named %s: start this node with another --name", n.config.Name)
	}
	n.problems.Set(health.NameTaken, text)
}

func (n *Node) checkClock() {
	own, both := "", ""
	ahead, clocks := n.cluster.Clock()
	switch difference := ahead.Abs().Round(time.Millisecond); {
	case difference <= maxClockError:
	case clocks > 2:
		own = fmt.Sprintf("the clock of this node differs by %s from the clocks of the other nodes: "+
			"synchronize it with NTP", difference)
	default:
		both = fmt.Sprintf("the clocks of this node and of the other one differ by %s: synchronize both with NTP",
			difference)
	}
	n.problems.Set(health.ClockOff, own)
	n.problems.Set(health.ClocksDiffer, both)
}

// checkAddress reports a problem if peers cannot reach this node, which then sees their changes only through the store.
func (n *Node) checkAddress() {
	text := ""
	if names := n.cluster.Unreached(); len(names) > 0 {
		text = fmt.Sprintf("no other node can connect to this node at %s (tried by %s): "+
			"start it with --advertise=IP:PORT, the address at which they reach it, "+
			"and let them connect by TCP and UDP",
			n.cluster.Address(), strings.Join(names, ", "))
	}
	n.problems.Set(health.Unreachable, text)
}
