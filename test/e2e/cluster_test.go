//go:build e2e

package e2e

import (
	"context"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

const maxWait = testcluster.Timeout

// node is a node of a test cluster, with the requests that tests send to it.
type node struct {
	*testcluster.Node
	t *testing.T
}

type nodes []*node

// newNodes returns nodes that have not been started.
func newNodes(t *testing.T, size int) (all nodes) {
	t.Helper()
	for _, n := range testcluster.New(t, size) {
		n.Env = testcluster.CouchbaseEnv()
		all = append(all, &node{n, t})
	}
	return all
}

// launchNodes starts nodes without waiting for them.
func launchNodes(t *testing.T, size int, store string, flags ...string) nodes {
	t.Helper()
	all := newNodes(t, size)
	for _, n := range all {
		n.startOn(store, flags...)
	}
	return all
}

// startNodesOn starts nodes and waits until they are healthy.
func startNodesOn(t *testing.T, size int, store string, flags ...string) nodes {
	t.Helper()
	all := launchNodes(t, size, store, flags...)
	all.waitHealthy()
	return all
}

// startNodes is startNodesOn with an empty SQLite store.
func startNodes(t *testing.T, size int, flags ...string) nodes {
	t.Helper()
	return startNodesOn(t, size, testcluster.SQLite(t), flags...)
}

func (n *node) startOn(store string, flags ...string) {
	n.t.Helper()
	n.Start(append([]string{"--store", store}, flags...)...)
}

func (all nodes) cluster() (c testcluster.Cluster) {
	for _, n := range all {
		c = append(c, n.Node)
	}
	return c
}

func (all nodes) waitHealthy() {
	all[0].t.Helper()
	all.cluster().WaitHealthy()
}

// longTimeouts is the query of a Couchbase URL for tests that inject no delays. A slow machine may stall for seconds.
const longTimeouts = "?kv-timeout=10s&durable-timeout=10s"

// onBothStores runs a parallel test on SQLite and on the Couchbase test server. It passes the URL of an empty store.
func onBothStores(t *testing.T, test func(t *testing.T, store string)) {
	t.Parallel()
	t.Run("sqlite", func(t *testing.T) {
		t.Parallel()
		test(t, testcluster.SQLite(t))
	})
	t.Run("couchbase", func(t *testing.T) {
		t.Parallel()
		test(t, testcluster.StartCouchbase(t).URL+longTimeouts)
	})
}

// pauseUnlocked pauses the node while it does not hold the store's file lock, which would block all other nodes. It
// verifies this by writing through probe, another node.
func (n *node) pauseUnlocked(probe *node) {
	n.t.Helper()
	for range 20 {
		n.Pause()
		ctx, cancel := context.WithTimeout(n.t.Context(), 3*time.Second)
		got, err := request(ctx, http.MethodPost, "http://"+probe.API+"/v1/sessions", `{}`)
		cancel()
		if err == nil && got.status == http.StatusCreated {
			return
		}
		n.Resume()
		time.Sleep(100 * time.Millisecond)
	}
	n.t.Fatalf("%s held the lock of the store each time", n.Name)
}

// counter sums a metric over all series that have the given labels.
func (n *node) counter(name string, labels ...string) int {
	n.t.Helper()
	return int(n.Metric(name, labels...))
}

// nearReads returns the node's number of session loads, both cache hits and misses.
func (n *node) nearReads() int {
	n.t.Helper()
	return n.counter("klatch_near_reads_total")
}

// command runs a klatch command against this node's admin address.
func (n *node) command(args ...string) (code int, stdout, stderr string) {
	n.t.Helper()
	return klatch(n.t, n.t.TempDir(), nil, append(args, "--admin", "http://"+n.Admin)...)
}

// klatch runs the binary in dir and returns its exit code and output.
func klatch(t *testing.T, dir string, env []string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errOut strings.Builder
	command := exec.Command(binary(t), args...)
	command.Dir = dir
	command.Env = append(os.Environ(), env...)
	command.Stdout, command.Stderr = &out, &errOut
	command.WaitDelay = time.Second
	_ = testcluster.Start(t, command).Wait() // the caller checks the exit code
	return command.ProcessState.ExitCode(), out.String(), errOut.String()
}

func binary(t *testing.T) string { return testcluster.Binary(t, "klatch") }

// startProgram runs a program until the test ends, and waits for it to listen on address.
func startProgram(t *testing.T, address string, env []string, command ...string) *testcluster.Process {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), env...)
	process := testcluster.Start(t, cmd)
	process.WaitListening(address)
	return process
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
