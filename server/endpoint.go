package server

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"klatch/proto"
)

// Endpoint implements node.Servers.
func (h *host) Endpoint(gossip netip.Addr) proto.APIEndpoint {
	text := cmp.Or(h.Config.HTTPAdvertise, h.Address("http"))
	address, err := netip.ParseAddrPort(text)
	if err != nil { // it has a host name
		return proto.APIEndpoint{Address: text}
	}
	if address.Addr().IsUnspecified() {
		ip := cmp.Or(gossip, netip.MustParseAddr("127.0.0.1"))
		address = netip.AddrPortFrom(ip, address.Port())
	}
	return proto.APIEndpoint{Address: address.String(), ServerName: h.transport.serverName(address.Addr())}
}

// serverName returns a name for which the first certificate is valid, if it is not valid for ip. Few certificates list
// IP addresses, and a name in one need not resolve to this node, for example that of a Kubernetes Service.
func (t *transport) serverName(ip netip.Addr) string {
	files := t.current.Load()
	if files == nil {
		return ""
	}
	leaf := files.callers.Certificates[0].Leaf
	if leaf.VerifyHostname(ip.String()) == nil || len(leaf.DNSNames) == 0 {
		return ""
	}
	// Java rejects a name with an underscore.
	i := slices.IndexFunc(leaf.DNSNames, func(name string) bool { return !strings.Contains(name, "_") })
	return strings.Replace(leaf.DNSNames[max(i, 0)], "*", "klatch", 1)
}
