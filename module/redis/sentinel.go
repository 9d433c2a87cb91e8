package redis

import (
	"cmp"
	"crypto/sha1"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"klatch/cluster"
	"klatch/module/redis/internal/resp"
	"klatch/proto"
)

// topology returns the view of the cluster that the node has as a Sentinel.
func (p *port) topology() (self resp.Node, peers []resp.Node) {
	self = resp.Node{ID: runID(p.host.Self), Address: p.settings.advertise, Draining: p.host.Node.Draining()}
	self.Ready, _ = p.host.Node.Ready()
	return self, redisPeers(self, p.host.Bus.Members())
}

// redisPeers returns the other live members that have a Redis port which this node's clients can reach.
func redisPeers(self resp.Node, members []cluster.Member) (peers []resp.Node) {
	var own cluster.Member
	if i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Self }); i >= 0 {
		own = members[i]
	}
	// A node that advertises a loopback address has its port published on the clients' host, and so have its peers.
	advertised, _ := netip.ParseAddrPort(self.Address)
	published := advertised.Addr().IsLoopback()
	for _, m := range members {
		host, port, err := net.SplitHostPort(m.Meta.Endpoint)
		if m.Self || !m.Alive || m.Unregistered || err != nil {
			continue
		}
		switch ip, _ := netip.ParseAddr(host); {
		case ip.IsUnspecified():
			host = gossipIP(m).String()
		case ip.IsLoopback() && !published && gossipIP(m) != gossipIP(own) && !gossipIP(m).IsLoopback():
			continue // the loopback interface of another host
		}
		// A peer that has lost its store still gossips that it is ready. If this node is unready, it may be the one.
		wrongStore := m.Meta.StoreID != own.Meta.StoreID && (self.Ready || self.Draining)
		peers = append(peers, resp.Node{
			ID: runID(proto.Sender{Node: m.Name, Incarnation: m.Incarnation}), Address: net.JoinHostPort(host, port),
			Ready: m.Meta.State == proto.Ready && !wrongStore, Draining: m.Meta.State == proto.Draining,
		})
	}
	slices.SortFunc(peers, func(a, b resp.Node) int { return cmp.Compare(a.ID, b.ID) })
	return peers
}

func gossipIP(m cluster.Member) netip.Addr {
	address, _ := netip.ParseAddrPort(m.Address)
	return address.Addr()
}

// runID identifies an incarnation in the format of Redis's run_id.
func runID(s proto.Sender) string {
	return fmt.Sprintf("%x", sha1.Sum(fmt.Appendf(nil, "%s %d", s.Node, s.Incarnation)))
}
