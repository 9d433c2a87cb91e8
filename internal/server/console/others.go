package console

import (
	"net/netip"

	"klatch/cluster"
)

// other is the console of another node. A visitor needs it when this node has died.
type other struct{ Name, URL string }

// others returns the consoles of the other live nodes that a visitor may reach.
func others(members []cluster.Member, tls bool) (all []other) {
	scheme := "http://"
	if tls {
		scheme = "https://"
	}
	for _, m := range members {
		admin, err := netip.ParseAddrPort(m.Meta.Admin)
		gossip, gossipErr := netip.ParseAddrPort(m.Address)
		if m.Self || !m.Alive || err != nil || gossipErr != nil {
			continue
		}
		if admin.Addr().IsUnspecified() {
			admin = netip.AddrPortFrom(gossip.Addr(), admin.Port())
		}
		if admin.Addr().IsLoopback() && !gossip.Addr().IsLoopback() {
			continue // only programs on that machine reach it
		}
		all = append(all, other{m.Name, scheme + admin.String()})
	}
	return all
}
