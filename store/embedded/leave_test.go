package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/embedded"
)

// stopGracefully shuts the nodes down concurrently.
func stopGracefully(nodes ...*testNode) {
	for _, n := range nodes {
		n.Conn.(store.Leaver).BeginLeave()
	}
	var leaving sync.WaitGroup
	for _, n := range nodes {
		leaving.Go(func() {
			if err := n.tryLeave(time.Minute); err != nil {
				n.cluster.t.Errorf("Leave() of %s = %v, want nil", n.peering.Node, err)
			}
		})
	}
	leaving.Wait()
}

func (n *testNode) tryLeave(timeout time.Duration) error {
	defer n.close()
	ctx, cancel := context.WithTimeout(n.cluster.t.Context(), timeout)
	defer cancel()
	return n.Conn.(store.Leaver).Leave(ctx)
}

// wantDataInPlace checks that the node has not moved its data aside.
func (n *testNode) wantDataInPlace() {
	n.cluster.t.Helper()
	if _, err := os.Stat(filepath.Join(n.dir, "etcd.old")); !errors.Is(err, os.ErrNotExist) {
		n.cluster.t.Errorf("Stat(etcd.old) of %s = %v, want it not to exist", n.peering.Node, err)
	}
}

func (n *testNode) awaitProblem(kind health.Kind, part string) {
	n.cluster.t.Helper()
	within(n.cluster.t, time.Minute, func() string {
		problems := n.peering.Problems.Now()
		for _, p := range problems {
			if p.Kind == kind && strings.Contains(p.Text, part) {
				return ""
			}
		}
		return fmt.Sprintf("problems of %s = %v, want %s with %q", n.peering.Node, problems, kind.Name, part)
	})
}

func TestLeaveMovesNoDataInRestarts(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
	for i, n := range nodes {
		stopGracefully(n)
		nodes[(i+1)%3].awaitPut("a", n.peering.Node)
		n.open()
		n.want("a", n.peering.Node)
	}
	t.Log("a full stop keeps all voters, so any two of them restart the store")
	stopGracefully(nodes...)
	for _, n := range nodes[1:] {
		n.open()
	}
	nodes[1].want("a", "n3")
	nodes[0].open()
	for _, n := range nodes {
		n.awaitText(allThree)
		n.wantDataInPlace()
	}
}

func TestLeaveShrinksTheVotersInAStaggeredStop(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
	stopGracefully(nodes[0])
	nodes[2].awaitProblem(health.MemberAway, "n1")
	stopGracefully(nodes[1])
	nodes[2].awaitPut("a", "last")
	stopGracefully(nodes[2])

	t.Log("the removed nodes neither serve nor discard their data until the last one is back")
	for _, n := range nodes[:2] {
		n.open()
	}
	for _, n := range nodes[:2] {
		n.awaitProblem(health.NoQuorum, "n3")
		if n.Conn.(interface{ Connected() bool }).Connected() {
			t.Errorf("%s uses a store, want it to wait for n3", n.peering.Node)
		}
		n.wantDataInPlace()
	}
	nodes[2].open()
	for _, n := range nodes {
		n.awaitText(allThree)
		n.want("a", "last")
	}
}

func TestLeaveHandsOverToNewNodesAtOnce(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	c := newCluster(t)
	blue := []*testNode{c.node("n1"), c.node("n2"), c.node("n3")}
	green, app := []*testNode{c.node("n4"), c.node("n5"), c.node("n6")}, c.node("app")
	blue[2].peering.Gossiped = func() []string { return c.seeds } // only one old node knows the new ones
	for _, n := range blue {
		n.open()
	}
	for _, n := range blue {
		n.awaitText(allThree)
	}
	blue[0].put("a", "1")
	app.openClient(blue[0].peering.Address)
	app.want("a", "1")
	stop := app.keepWriting()
	stopGracefully(blue[0]) // every member it knows will be gone when it returns
	for _, n := range blue[1:] {
		n.Conn.(store.Leaver).BeginLeave()
	}
	var opening sync.WaitGroup
	for _, n := range green {
		opening.Go(n.open)
	}
	opening.Wait()
	stopGracefully(blue[1:]...)
	for _, n := range green {
		n.awaitText("The data is on n4, n5 and n6; any one of them may fail.")
		n.want("a", "1")
	}
	app.awaitPut("a", "2")
	stop()
	blue[0].open()
	blue[0].want("a", "2")
}

func TestLeaveRemovesACrashedVoter(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
	nodes[1].close()
	stopGracefully(nodes[0])
	nodes[2].awaitPut("a", "1")
}

func TestLeaveKeepsRemovedDataForARecovery(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	voter, learner := pair(t)
	stopGracefully(voter)
	learner.awaitPut("b", "1")
	learner.close()
	learner.dir = t.TempDir()
	voter.recover()
	learner.open()
	voter.open()
	learner.awaitValue("a", "1")
}

func TestLeaveFailsWithoutAQuorum(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	nodes := append(c.start(allThree, "n1", "n2", "n3"), c.start(allFour, "n4")...)
	nodes[1].close()
	nodes[2].close()
	nodes[0].awaitProblem(health.NoQuorum, "klatch store recover "+nodes[0].dir)
	_, err := nodes[0].Conn.(store.Peered).RemoveMember(t.Context(), "n2")
	if refused, ok := errors.AsType[*store.RefusedError](err); !ok ||
		!strings.Contains(refused.Reason, "store recover") {
		t.Errorf("RemoveMember(n2) = %v, want a refusal that names klatch store recover", err)
	}
	if err := nodes[0].tryLeave(time.Minute); err == nil || !strings.Contains(err.Error(), "start this node again") {
		t.Errorf("Leave() = %v, want an error that says what to do", err)
	}
	nodes[0].open()
	nodes[1].open()
	nodes[3].awaitPut("a", "1")
}

func TestLeaveFailsIfTheOnlySuccessorHangs(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	voter, learner := pair(t)
	learner.close()
	defer listen(t, learner.peering.Address).Close() // accepts connections and never responds, like a paused process
	if err := voter.tryLeave(10 * time.Second); err == nil || !strings.Contains(err.Error(), voter.dir) {
		t.Errorf("Leave() = %v, want an error that names %s", err, voter.dir)
	}
}

func TestLeaveFailsBeforeAVoterHasReachedAQuorum(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
	stopGracefully(nodes...)
	nodes[1].dir = t.TempDir()
	nodes[1].open()
	nodes[0].open()
	if err := nodes[0].tryLeave(time.Minute); err == nil || !strings.Contains(err.Error(), nodes[0].dir) {
		t.Errorf("Leave() = %v, want an error that names %s", err, nodes[0].dir)
	}
}
