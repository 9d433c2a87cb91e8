package console

import (
	"net/netip"

	"klatch/cluster"
)

// other is another node's console, offered as a fallback if this node fails.
type other struct{ Name, URL string }

// others returns the consoles of the live peers that a visitor may be able to reach.
func others(members []cluster.Member, tls bool) (all []other) {
	scheme := "http://"
	if tls {
		scheme = "https://"
	}
	for _, m := range members {
		admin, err := netip.ParseAddrPort(m.DialAddress(m.Meta.Admin))
		gossip, gossipErr := netip.ParseAddrPort(m.Address)
		if m.Self || !m.Alive || err != nil || gossipErr != nil {
			continue
		}
		if admin.Addr().IsLoopback() && !gossip.Addr().IsLoopback() {
			continue // reachable only from that machine
		}
		all = append(all, other{m.Name, scheme + admin.String()})
	}
	return all
}
