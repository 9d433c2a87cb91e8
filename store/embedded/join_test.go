package embedded_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"klatch/internal/clock"
	"klatch/internal/testkit"
	"klatch/store/embedded"
)

// slowListener limits each connection to 40 KiB/s after its first 256 KiB, until ctx is done. That delays a snapshot,
// but no small request.
type slowListener struct {
	net.Listener
	ctx context.Context
}

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &slowConn{Conn: conn, ctx: l.ctx}, nil
}

type slowConn struct {
	net.Conn
	ctx      context.Context
	received int
}

func (c *slowConn) Read(p []byte) (int, error) {
	if c.received > 256<<10 && clock.Sleep(c.ctx, 100*time.Millisecond) == nil {
		p = p[:min(len(p), 4<<10)]
	}
	n, err := c.Conn.Read(p)
	c.received += n
	return n, err
}

// Removing one of the two remaining voters would leave new writes on a single disk, and cause a second transfer.
func TestSlowSnapshotKeepsHealthyVoters(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	nodes := c.start(allThree, "n1", "n2", "n3")
	wiped, large := nodes[2], strings.Repeat("x", 500_000)
	for i := range 8 {
		nodes[0].awaitPut(fmt.Sprint("large", i), large)
	}
	for _, n := range nodes {
		n.ageBriefly()
	}
	wiped.close()
	if err := os.RemoveAll(wiped.dir); err != nil {
		t.Fatal(err)
	}
	slow, speedUp := context.WithCancel(t.Context())
	defer speedUp()
	wiped.peering.Listener = slowListener{listen(t, wiped.peering.Address), slow}
	wiped.open()
	testkit.WaitFor(t, time.Minute, "the start of the transfer", func() bool { return wiped.has("snap/tmp*") })

	for began := time.Now(); time.Since(began) < embedded.JoinGrace*5/4; time.Sleep(time.Second) {
		for _, n := range nodes[:2] {
			if measured, member := n.measure(); !member || measured.Voters != 2 {
				t.Fatalf("after %v of the transfer, %s is a member: %t, with %d voters; want true, with 2",
					time.Since(began), n.peering.Node, member, measured.Voters)
			}
		}
	}
	speedUp()
	wiped.awaitVoter()
	wiped.want("large0", large)
}
