package testcluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"klatch/internal/secret"
	"klatch/internal/testkit"
)

// Cluster is a set of nodes.
type Cluster []*Node

// New returns nodes named n1, n2 and so on, with loopback addresses and a common secret. It does not start them.
//
// The nodes are stopped at the end of the test. The test fails if one has logged a panic or a data race, or has exited
// with an error that the test did not expect by calling Kill or Wait.
func New(t testing.TB, size int) Cluster {
	t.Helper()
	secretFile := filepath.Join(t.TempDir(), secret.FileName)
	if _, err := secret.File(secretFile).Make(); err != nil {
		t.Fatal(err)
	}
	logs := t.TempDir()
	cluster := make(Cluster, size)
	for i := range cluster {
		name := fmt.Sprintf("n%d", i+1)
		cluster[i] = &Node{
			Options:    Options{Name: name, LogFile: filepath.Join(logs, name+".log")},
			API:        testkit.ReserveAddress(t),
			Admin:      testkit.ReserveAddress(t),
			App:        testkit.ReserveAddress(t),
			Gossip:     testkit.ReserveAddress(t),
			Proxy:      testkit.ReserveAddress(t),
			Redis:      testkit.ReserveAddress(t),
			SecretFile: secretFile,
			Dir:        t.TempDir(),
			t:          t,
			cluster:    cluster,
		}
	}
	return slices.Clone(cluster) // the caller may change its slice
}

// Start starts all nodes with the same flags, without waiting for them.
func (c Cluster) Start(flags ...string) {
	for _, n := range c {
		n.t.Helper()
		n.Start(flags...)
	}
}

// InitEmbedded initializes the embedded store on the first node, and returns the store URL for all nodes. Each keeps
// its data in the folder "data" of its working directory.
func (c Cluster) InitEmbedded() string {
	c[0].t.Helper()
	c[0].Run("init", "data")
	return "cluster:data"
}

// WaitHealthy waits until all nodes are ready, have discovered each other and are in sync.
func (c Cluster) WaitHealthy() {
	for _, n := range c {
		n.t.Helper()
		n.WaitReady()
		n.WaitMembers(len(c))
		n.WaitInSync()
	}
}

// WaitThreeVoters waits until the embedded store tolerates the failure of a node.
func (c Cluster) WaitThreeVoters() {
	n := c[0]
	n.t.Helper()
	n.WaitUntil(func() error {
		status := start(n.t, n.Command("status", "--admin", n.Admin), Options{Namespace: n.Namespace})
		_ = status.Wait() // the command also fails for unrelated warnings
		if got := status.Log(); !strings.Contains(got, "any one of them may fail") {
			return fmt.Errorf("status = %s, want three voters", got)
		}
		return nil
	})
}

// Stop stops the nodes concurrently, and fails the test unless each exits with status 0. It ignores nodes that the test
// has not started, or has killed or waited for.
func (c Cluster) Stop() {
	var stopping []*Process
	for _, n := range c {
		if n.Process != nil && !n.waited.Load() {
			n.terminate()
			stopping = append(stopping, n.Process)
		}
	}
	for _, p := range stopping {
		p.waitForSuccess()
	}
}
