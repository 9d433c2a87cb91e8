package embedded_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/embedded"
)

func TestSecretRotationUnderLoad(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	c := newCluster(t)
	var now atomic.Pointer[[]secret.Secret]
	now.Store(&c.secrets)
	var nodes []*testNode
	for _, name := range []string{"n1", "n2", "n3"} {
		n := c.node(name)
		n.peering.Secrets = func() []secret.Secret { return *now.Load() }
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.open()
	}
	nodes[0].awaitText(allThree)
	old, fresh := c.secrets[0], secret.New()
	stop := nodes[0].keepWriting()
	restarting := func(n *testNode) bool { return n.Conn.(store.Peered).Restarting() }
	for step, secrets := range [][]secret.Secret{{old, fresh}, {fresh, old}, {fresh}} {
		now.Store(&secrets)
		if got, want := slices.ContainsFunc(nodes, restarting), step != 1; got != want { // reordering needs no restart
			t.Errorf("step %d: Restarting() on any node = %v, want %v", step, got, want)
		}
		_, _, want, err := secret.PEM(secrets)
		if err != nil {
			t.Fatal(err)
		}
		within(t, time.Minute, func() string {
			for _, n := range nodes {
				if got, err := os.ReadFile(filepath.Join(n.dir, "tls", "authorities.pem")); err != nil ||
					len(got) != len(want) {
					return n.peering.Node + " still uses the old secrets"
				}
				if restarting(n) {
					return n.peering.Node + " is still restarting"
				}
			}
			return ""
		})
	}
	stop()
	for _, n := range nodes {
		n.awaitText(allThree)
	}
}

func TestSecretRotationPreservesQuorum(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	var now atomic.Pointer[[]secret.Secret]
	now.Store(&c.secrets)
	nodes := []*testNode{c.node("n1"), c.node("n2"), c.node("n3")}
	for _, n := range nodes {
		n.peering.Secrets = func() []secret.Secret { return *now.Load() }
		n.open()
	}
	nodes[0].awaitText(allThree)
	nodes[2].close()
	nodes[0].awaitPut("a", "with two voters")
	s := nodes[0].Conn.(store.Peered)
	now.Store(&[]secret.Secret{c.secrets[0], secret.New()})
	time.Sleep(8 * time.Second) // long enough for both to restart in turn
	if !s.Restarting() {
		t.Error("Restarting() = false while n3 is down, want n1 to postpone its restart")
	}
	nodes[2].open()
	within(t, time.Minute, func() string {
		if s.Restarting() {
			return "n1 has not restarted its member"
		}
		return ""
	})
}

// An operator may edit the secret files faster than the members restart. They then reject each other's certificates.
func TestMembersRecoverFromAnAbruptSecretChange(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	c := newCluster(t)
	var now atomic.Pointer[[]secret.Secret]
	now.Store(&c.secrets)
	nodes := []*testNode{c.node("n1"), c.node("n2"), c.node("n3")}
	for _, n := range nodes {
		n.peering.Secrets = func() []secret.Secret { return *now.Load() }
		n.open()
	}
	nodes[0].awaitText(allThree)
	now.Store(&[]secret.Secret{secret.New()})
	for _, n := range nodes {
		within(t, time.Minute, func() string {
			_, _, want, _ := secret.PEM(*now.Load())
			if got, err := os.ReadFile(filepath.Join(n.dir, "tls", "authorities.pem")); string(got) != string(want) {
				return fmt.Sprintf("%s has not restarted its member (%v)", n.peering.Node, err)
			}
			return ""
		})
	}
	for _, n := range nodes {
		n.awaitPut("a", n.peering.Node)
	}
}
