package embedded_test

import (
	"testing"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/embedded"
	"klatch/store/internal/remote"
)

// openClient opens the node like a program that imports only klatch/store/embedded/client.
func (n *testNode) openClient(seeds ...string) {
	t := n.cluster.t
	t.Helper()
	peering := n.peering
	peering.Seeds = seeds
	var err error
	n.Conn, err = remote.OpenClient(t.Context(), n.dir, &peering, store.OpenOptions{Logger: logger(t, peering.Node)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.close)
}

func TestClientUsesTheStoreWithoutJoiningIt(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	n1, app := c.node("n1"), c.node("app")
	n1.open()
	app.openClient(n1.peering.Address)
	app.awaitPut("a", "1")

	t.Log("a server that knows only the client finds the store, and takes the place that the client left vacant")
	n2 := c.node("n2")
	c.seeds = []string{app.peering.Address}
	n2.open()
	n2.want("a", "1")
	app.awaitText("The data is on n1, n2. This node is a client.")
}
