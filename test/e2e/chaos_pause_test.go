//go:build e2e && linux

package e2e

import (
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
)

// A process is paused and resumed, as when its machine is suspended. It must not exceed the staleness bound, write
// under a lock that another node has taken over, or flood the store or its peers on resuming.
func TestChaosPauseAndResume(t *testing.T) {
	t.Parallel()
	pauses := []time.Duration{time.Second, 10 * time.Second}
	if *long {
		pauses = append(pauses, time.Minute)
	}
	n := startNetwork(t, 3, "--session.locking", "exclusive")
	paused, other := n.nodes[2], n.nodes[0]
	traffic := newTraffic(n, 20)
	traffic.run(6, 20*time.Millisecond, "reads", (*client).reads, n.nodes...)
	traffic.run(2, 20*time.Millisecond, "changes", (*client).writesAndReads, n.nodes...)
	traffic.run(1, 100*time.Millisecond, "deletes", (*client).deletes, n.nodes...)
	path, created := other.create(`{"n":0,"m":0}`)
	var leased, exclusive increments // for n and m, respectively
	traffic.run(3, 20*time.Millisecond, "leases", func(c *client) { c.incrementLeased(path, &leased) }, n.nodes...)
	traffic.run(3, 20*time.Millisecond, "exclusive", func(c *client) {
		c.incrementExclusive(created.session.Secret, &exclusive)
	}, n.nodes...)

	time.Sleep(time.Second) // let the traffic ramp up
	usual := n.measure(3 * time.Second)
	for _, pause := range pauses {
		paused.freezeUnlocked(other.node)
		time.Sleep(pause)
		paused.thaw()
		after := n.measure(3 * time.Second)
		n.waitWhole()
		t.Logf("in the 3 s after a pause of %s: %s; in 3 s before the first pause: %s", pause, after, usual)
		if after.store > 5*usual.store+1000 || after.batches > 5*usual.batches+1000 {
			t.Errorf("the return of the node after %s caused a flood", pause)
		}
	}
	traffic.finish()
	traffic.check()
	leased.check(n, path, "n")
	exclusive.check(n, path, "m")
}

// increments counts requests that add 1 to an attribute.
type increments struct {
	saved   atomic.Int64
	unknown atomic.Int64 // in flight when the process froze; outcome unknown
}

// check fails the test if an acknowledged increment was lost or applied twice.
func (i *increments) check(n *network, path, attribute string) {
	n.t.Helper()
	saved, unknown := i.saved.Load(), i.unknown.Load()
	for _, node := range n.nodes {
		got := node.do(http.MethodGet, path+"?consistency=latest", "", ok).attribute(attribute)
		if value, err := strconv.ParseInt(got, 10, 64); err != nil || value < saved || value > saved+unknown {
			n.t.Errorf("%s has %s=%s, want %d, or up to %d more", node.name, attribute, got, saved, unknown)
		}
	}
	n.t.Logf("%d increments of %s were all counted; of %d others the outcome was unknown", saved, attribute, unknown)
}

// work is the cluster's total activity over an interval.
type work struct {
	store   int // store reads and writes
	batches int // notification batches sent
}

func (w work) String() string {
	return fmt.Sprintf("%d store operations and %d notification batches", w.store, w.batches)
}

func (n *network) measure(during time.Duration) work {
	now := func() (w work) {
		for _, node := range n.nodes {
			reads, writes := nodes{node.node}.operations()
			w.store += reads + writes
			w.batches += node.counter("klatch_bus_batches_total", `direction="sent"`)
		}
		return w
	}
	before := now()
	time.Sleep(during)
	after := now()
	return work{after.store - before.store, after.batches - before.batches}
}

// incrementLeased adds 1 to n under a client lease. A paused node may respond after the lease has expired, in which
// case the write must be rejected.
func (c *client) incrementLeased(path string, count *increments) {
	node := c.anyNode()
	if lease, err := node.acquire(path, `{"wait":"10s","ttl":"2s"}`); err == nil {
		c.increment(count, http.MethodPatch, "http://"+node.api+path+"?release", fmt.Sprintf(`{"n":%d}`, lease.n+1),
			lease.header)
	}
}

// incrementExclusive adds 1 to m in a request that locks the session.
func (c *client) incrementExclusive(secret string, count *increments) {
	c.increment(count, http.MethodPut, "http://"+c.anyNode().app+"/app?name=m&add=1", "", "Cookie: klatch="+secret)
}

func (c *client) increment(count *increments, method, url, body string, headers ...string) {
	t := c.traffic.t
	got, err := request(t.Context(), method, url, body, headers...)
	switch {
	case err != nil:
		t.Errorf("%s %s: %v", method, url, err)
	case got.status == http.StatusOK:
		count.saved.Add(1)
	case got.problem.Type == "urn:klatch:error:outcome-unknown":
		count.unknown.Add(1)
	// The request timed out while its node was frozen, and nothing was written.
	case got.problem.Type == "urn:klatch:error:store-unavailable":
	case got.status != http.StatusLocked && got.problem.Type != "urn:klatch:error:lease-lost":
		t.Errorf("%s %s: %d %s", method, url, got.status, got.body)
	}
}
