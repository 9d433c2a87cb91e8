package embedded_test

import (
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
