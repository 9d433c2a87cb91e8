package redis

import (
	"cmp"
	"context"
	"crypto/sha1"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/module/redis/internal/resp"
	"klatch/proto"
)

// disconnectAfter is how long a node that cannot serve keeps its connections. Meanwhile, clients get specific errors,
// and the peers stop naming it as the master.
const disconnectAfter = 2 * time.Second

// watchNodes moves clients away from nodes that cannot serve, until ctx is done.
func (p *port) watchNodes(ctx context.Context) {
	since := time.Now() // the node could serve, or closed its connections
	for clock.Sleep(ctx, resp.FailoverInterval) == nil {
		p.server.AnnounceFailovers()
		endpoint := "" // withdrawn, so that the peers name another master
		ready, state := p.host.Node.Ready()
		switch {
		case ready, state == proto.Joining.String(), state == proto.Draining.String():
			endpoint = p.endpoint
			since = time.Now()
		case time.Since(since) >= disconnectAfter:
			p.server.Disconnect()
			since = time.Now()
		}
		p.host.Cluster.SetEndpoint(endpoint)
	}
}

// topology returns the view of the cluster that the node has as a Sentinel.
func (p *port) topology() (self resp.Node, peers []resp.Node) {
	self = resp.Node{ID: runID(p.host.Self), Address: p.settings.advertise, Draining: p.host.Node.Draining()}
	self.Ready, _ = p.host.Node.Ready()
	members := p.host.Bus.Members()
	peers = redisPeers(self, members)
	own := ownMember(members)
	self.Started = own.Meta.Started
	if len(peers) > 0 { // a client would take another address than theirs for another master
		self.Address = own.DialAddress(p.endpoint)
	}
	return self, peers
}

// ownMember returns this node, or the zero value if it has not joined.
func ownMember(members []cluster.Member) cluster.Member {
	if i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Self }); i >= 0 {
		return members[i]
	}
	return cluster.Member{}
}

// redisPeers returns the other live members that have a Redis port which this node's clients can reach.
func redisPeers(self resp.Node, members []cluster.Member) (peers []resp.Node) {
	own := ownMember(members)
	// A node that advertises a loopback address has its port published on the clients' host, and so have its peers.
	advertised, _ := netip.ParseAddrPort(self.Address)
	published := advertised.Addr().IsLoopback()
	for _, m := range members {
		host, _, err := net.SplitHostPort(m.Meta.Endpoint)
		if m.Self || !m.Alive || m.Unregistered || err != nil {
			continue
		}
		ip, _ := netip.ParseAddr(host)
		if ip.IsLoopback() && !published && gossipIP(m) != gossipIP(own) && !gossipIP(m).IsLoopback() {
			continue // the loopback interface of another host
		}
		// A peer with another store may not have noticed yet. If this node is unready, its own may be the wrong one.
		wrongStore := m.Meta.StoreID != own.Meta.StoreID && (self.Ready || self.Draining)
		peers = append(peers, resp.Node{
			ID:      runID(proto.Sender{Node: m.Name, Incarnation: m.Incarnation}),
			Address: m.DialAddress(m.Meta.Endpoint), Started: m.Meta.Started,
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
