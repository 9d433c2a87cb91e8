package embedded_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedded"
	"klatch/store/embedding"
)

var storeIDKey = proto.StoreIDKey("t")

// recover recovers the store from a closed node's data.
func (n *testNode) recover() {
	t := n.cluster.t
	t.Helper()
	n.writeSecret()
	recovery, err := embedded.PlanRecovery(t.Context(), n.dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := recovery.Run(t.Context(), storeIDKey, logger(t, "recover")); err != nil {
		t.Fatal(err)
	}
}

func (n *testNode) writeSecret() {
	if err := os.WriteFile(filepath.Join(n.dir, "secret"), []byte(n.cluster.secrets[0].Encode()), 0o600); err != nil {
		n.cluster.t.Fatal(err)
	}
}

// pair starts a two-node cluster that holds one record.
func pair(t *testing.T) (voter, learner *testNode) {
	c := newCluster(t)
	voter, learner = c.node("n1"), c.node("n2")
	voter.open()
	learner.open()
	learner.awaitText("The data is on n1 and n2")
	voter.put("a", "1")
	learner.want("a", "1")
	return voter, learner
}

func TestLostVoterJoinsRecoveredStore(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	voter, learner := pair(t)
	voter.close()
	learner.close()
	learner.recover()
	learner.open()
	learner.awaitText("checking its peers for newer data")
	learner.awaitPut("a", "2")
	voter.open()
	voter.awaitValue("a", "2")
	voter.put("a", "3")
	learner.want("a", "3")
	learner.awaitText("The data is on n1 and n2. If n2 fails")
}

func TestSoleVoterServesAfterRestart(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	voter, learner := pair(t)
	voter.close()
	learner.close()
	begun := time.Now()
	voter.open()
	if err := voter.tryPut("a", "2"); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Put while waiting for the other node = %v, want ErrUnavailable", err)
	}
	voter.awaitPut("a", "2")
	t.Log("served after", time.Since(begun))
	shown := func(want bool) {
		t.Helper()
		within(t, 20*time.Second, func() string {
			if voter.peering.Problems.Has(health.StoreUnconfirmed) != want {
				return fmt.Sprintf("Has(StoreUnconfirmed) = %t, want %t", !want, want)
			}
			return ""
		})
	}
	shown(true)
	learner.open()
	learner.awaitValue("a", "2")
	shown(false)
}

// The lost voter returns while the others are unreachable, and serves its old data.
func TestStaleVoterYieldsToRecoveredStore(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	voter, learner := pair(t)
	voter.close()
	learner.close()
	learner.recover()
	voter.open()
	voter.awaitPut("a", "old")
	learner.open()
	learner.awaitValue("a", "1")
	learner.put("a", "new")
	voter.awaitValue("a", "new")
}

func TestRecoveryFromLastOfThreeVoters(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	all := []*testNode{c.node("n1"), c.node("n2"), c.node("n3")}
	for _, n := range all {
		n.open()
	}
	for _, n := range all {
		n.awaitText(allThree)
	}
	all[2].put("a", "1")
	all[0].writeSecret()
	if _, err := embedded.PlanRecovery(t.Context(), all[0].dir, ""); err == nil ||
		!strings.Contains(err.Error(), "stop it first") {
		t.Errorf("PlanRecovery while the node runs = %v, want a refusal", err)
	}
	all[0].close()
	elsewhere := filepath.Join(t.TempDir(), "secret")
	if err := os.Rename(filepath.Join(all[0].dir, "secret"), elsewhere); err != nil {
		t.Fatal(err)
	}
	if _, err := embedded.PlanRecovery(t.Context(), all[0].dir, elsewhere); err == nil ||
		!strings.Contains(err.Error(), "still runs") {
		t.Errorf("PlanRecovery while other voters run = %v, want a refusal", err)
	}
	for _, n := range all[1:] {
		n.close()
	}
	for _, n := range all[:2] {
		n.dir = t.TempDir()
	}
	all[2].recover()
	for _, n := range all {
		n.open()
	}
	for _, n := range all {
		n.awaitText(allThree)
		n.awaitValue("a", "1")
	}
}

func TestRecoveryResumesAfterInterruption(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	n := c.node("n1")
	n.open()
	n.put("a", "1")
	n.close()
	data := filepath.Join(n.dir, "etcd")
	if err := os.Rename(data, data+".recovering"); err != nil { // the first step of a recovery
		t.Fatal(err)
	}
	// Part of the second step.
	if err := os.MkdirAll(filepath.Join(n.dir, "etcd.new", "member", "snap"), 0o700); err != nil {
		t.Fatal(err)
	}
	connector, err := store.Parse("cluster:" + n.dir)
	if err != nil {
		t.Fatal(err)
	}
	_, err = connector.(embedding.Connector).OpenNode(t.Context(), &n.peering, store.OpenOptions{Logger: zap.NewNop()})
	if err == nil || !strings.Contains(err.Error(), "klatch store recover") {
		t.Errorf("Open during a recovery = %v, want an error that names klatch store recover", err)
	}
	n.recover()
	n.recover() // a completed recovery can be repeated too
	n.open()
	n.awaitValue("a", "1")
}

// awaitValue waits until the node reads the given value.
func (n *testNode) awaitValue(id, value string) {
	t := n.cluster.t
	t.Helper()
	within(t, 20*time.Second, func() string {
		if found, err := n.Get(t.Context(), proto.NewKey("t", proto.KindDocument, id)); err != nil ||
			string(found.Value) != value {
			return fmt.Sprintf("Get(%s) on %s = %q, %v, want %q", id, n.peering.Node, found.Value, err, value)
		}
		return ""
	})
}
