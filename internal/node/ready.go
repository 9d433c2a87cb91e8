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

// maxClockError is how much the clock of a node may differ from the median of all clocks. If the difference is larger, the node
// is not ready. The limit is needed because each node uses its own clock to check deadlines and to make the versions of records.
const maxClockError = time.Second

// Ready implements api.Node. A node that has joined is ready unless it has a problem that other nodes do not have. The state is
// then the name of this problem. Ready takes no lock and does no I/O, so /readyz responds whatever else hangs.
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

// watchCluster runs checkCluster until ctx ends.
func (n *Node) watchCluster(ctx context.Context) {
	for clock.Sleep(ctx, clusterInterval) == nil {
		n.checkCluster()
	}
}

// checkCluster updates the problems that concern the other nodes.
func (n *Node) checkCluster() {
	n.checkName()
	n.checkClock()
	n.checkAddress()
	n.checkIsolation()
}

// checkName looks for another live node that has the same name and started earlier than this node.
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
		own = fmt.Sprintf("the clock of this node differs by %s from the clocks of the other nodes: set it, best by NTP", difference)
	default:
		both = fmt.Sprintf("the clocks of this node and of the other one differ by %s: set both, best by NTP", difference)
	}
	n.problems.Set(health.ClockOff, own)
	n.problems.Set(health.ClocksDiffer, both)
}

// checkAddress asks whether the other nodes reach this node. If they do not, this node learns from the store alone what they change.
func (n *Node) checkAddress() {
	text := ""
	if names := n.cluster.Unreached(); len(names) > 0 {
		text = fmt.Sprintf("no other node can connect to this node at %s (tried by %s): start it with --advertise=IP:PORT, the address at which they reach it, and let them connect by TCP and UDP",
			n.cluster.Address(), strings.Join(names, ", "))
	}
	n.problems.Set(health.Unreachable, text)
}
