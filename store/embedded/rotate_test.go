package embedded_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/secret"
	"klatch/internal/testkit"
)

func TestMembersUseANewSecretWhileWritesGoOn(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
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
	for _, secrets := range [][]secret.Secret{{old, fresh}, {fresh, old}, {fresh}} {
		now.Store(&secrets)
		_, _, want, err := secret.PEM(secrets)
		if err != nil {
			t.Fatal(err)
		}
		within(t, time.Minute, func() string {
			for _, n := range nodes {
				if got, err := os.ReadFile(filepath.Join(n.dir, "tls", "authorities.pem")); err != nil || len(got) != len(want) {
					return n.peering.Node + " still uses the old secrets"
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

// An operator may finish a rotation before the members have restarted. They then reject each other's certificates.
func TestMembersRecoverFromAnAbruptSecretChange(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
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
