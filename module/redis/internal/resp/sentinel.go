package resp

import (
	"cmp"
	"net"
	"slices"
	"strconv"
)

// This file lets every node act as a Redis Sentinel. All nodes accept writes, so a disagreement about the master is
// safe. But some clients poll the Sentinels in turn and reconnect at each change, so all name the oldest ready node.

// Node is a cluster member that serves Redis clients.
type Node struct {
	ID      string // 40 hex digits that change with each restart
	Address string // host:port for clients. For this node, empty means the address that a client has connected to
	Started uint64 // in Unix milliseconds
	Ready   bool
	// Draining means that the node is shutting down. It is not ready, but it still serves.
	Draining bool
}

// Topology returns this node and its live peers, ordered by ID. It must not block.
type Topology func() (self Node, peers []Node)

// errNoMaster makes clients try their next Sentinel.
const errNoMaster errorReply = "IDONTKNOW this node is not ready and knows no ready node"

// resolve fills in this node's address as the client sees it.
func (c *connection) resolve(n Node) Node {
	n.Address = cmp.Or(n.Address, c.net.LocalAddr().String())
	return n
}

// master chooses the node for a client. If no node can serve it, master returns self and false.
func master(self Node, peers []Node) (_ Node, ok bool) {
	ready := slices.DeleteFunc(append([]Node{self}, peers...), func(n Node) bool { return !n.Ready })
	if len(ready) == 0 {
		return self, self.Draining
	}
	return slices.MinFunc(ready, func(a, b Node) int {
		return cmp.Or(cmp.Compare(a.Started, b.Started), cmp.Compare(a.ID, b.ID))
	}), true
}

// sentinel implements SENTINEL for any master name. It needs no authentication, because clients send a Sentinel no
// password by default, but only authenticated clients get the list of nodes.
func sentinel(c *call) {
	c.use(asSentinel)
	if len(c.args) > 1 {
		c.server.failover.remember(c.values.Space(), c.args[1])
	}
	self, peers := c.server.Topology()
	chosen, ok := master(c.resolve(self), peers)
	describe := func(name string) {
		flags := "master"
		if !ok {
			flags = "master,s_down"
		}
		c.out.instance(name, chosen, flags, "role-reported", "master", "config-epoch", "0", "num-slaves", "0",
			"num-other-sentinels", strconv.Itoa(len(peers)), "quorum", "1")
	}
	switch c.subcommand() {
	case "get-master-addr-by-name":
		if !ok {
			c.fail(errNoMaster)
		}
		c.out.list(chosen.hostPort())
	case "master":
		describe(string(c.args[1]))
	case "masters":
		c.out.array(1)
		describe(listedMaster)
	case "replicas", "slaves": // clients would check that ROLE says "slave"
		c.out.array(0)
	case "sentinels":
		if c.values == nil {
			peers = nil
		}
		c.out.array(len(peers))
		for _, peer := range peers {
			c.out.instance(peer.ID, peer, "sentinel")
		}
	case "myid":
		c.out.text(self.ID)
	}
}

// purpose is what a client takes the node for.
type purpose uint8

const (
	asServer purpose = iota + 1
	asSentinel
)

// use records the purpose of the connection, unless an earlier command has shown it.
func (c *connection) use(p purpose) { c.purpose = cmp.Or(c.purpose, p) }

// mode returns redis_mode. StackExchange.Redis sends SENTINEL MASTERS and INFO to every server, and uses it only as
// what this field says. Its handshakes differ in that it first sends CLIENT or CONFIG, unless it expects a Sentinel.
func (c *connection) mode() string {
	if c.purpose == asSentinel {
		return "sentinel"
	}
	return "standalone"
}

// instance writes the description of a master or a Sentinel.
func (r *reply) instance(name string, n Node, flags string, more ...any) {
	host, port := n.hostPort()
	r.dictionary(append([]any{"name", name, "ip", host, "port", port, "runid", n.ID, "flags", flags}, more...)...)
}

func (n Node) hostPort() (host, port string) {
	host, port, _ = net.SplitHostPort(n.Address)
	return host, port
}

// isPublic reports whether r is allowed before authentication. That includes CLIENT SETINFO, which redis-py sends to a
// Sentinel first, and which must not fail with NOAUTH there.
func (r request) isPublic() bool {
	return r.command != nil && (r.has(public) || r.name == "client" && len(r.args) > 0 && is(r.args[0], "setinfo"))
}
