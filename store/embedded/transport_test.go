package embedded_test

import (
	"net"
	"sync/atomic"
	"testing"

	"klatch/internal/testkit"
	"klatch/store/embedded"
)

// firewall is a listener whose open connections send nothing more once restarts has changed.
type firewall struct {
	net.Listener
	restarts *atomic.Int32
}

func (f firewall) Accept() (net.Conn, error) {
	conn, err := f.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &firewalledConn{Conn: conn, firewall: f, opened: f.restarts.Load()}, nil
}

type firewalledConn struct {
	net.Conn
	firewall firewall
	opened   int32
}

func (c *firewalledConn) forgotten() bool { return c.firewall.restarts.Load() != c.opened }

func (c *firewalledConn) Write(p []byte) (int, error) {
	if c.forgotten() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestClusterReplacesSilentConnections(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	nodes := []*testNode{c.node("n1"), c.node("n2"), c.node("n3")}
	var restarts atomic.Int32
	for _, n := range nodes {
		n.peering.Listener = firewall{n.peering.Listener, &restarts}
		n.open()
	}
	for _, n := range nodes {
		n.awaitText(allThree)
	}
	for range 2 { // first the streams that etcd opens as it starts, then their replacements
		restarts.Add(1)
		for _, n := range nodes {
			n.awaitPut("a", n.peering.Node)
		}
	}
}
