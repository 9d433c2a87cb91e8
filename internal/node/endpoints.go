package node

import (
	"crypto/sha256"
	"encoding/hex"
	"net/netip"

	"klatch/proto"
)

// APIMember is a live node that serves the HTTP API. See docs/contributing/clients.md.
type APIMember struct {
	Name       string `json:"name"`
	ID         string `json:"id"`
	Address    string `json:"address"`
	ServerName string `json:"serverName,omitempty"`
}

// ID identifies this node to clients. It is empty until the node has reached its store.
func (n *Node) ID() string { return n.storage.idOf(n.config.Name) }

// idOf returns CLUSTER-NODE. The first part lets a client notice that its URLs lead to different stores.
func (s *storage) idOf(name string) string {
	storeID := s.identity.ID()
	if storeID == "" {
		return ""
	}
	return shortHash(string(storeID)) + "-" + shortHash(name)
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// APIMembers returns the members that a client at the given IP:port may be able to call, from memory. known is false
// until the node has read the list from its store. A node without the API listener lists none.
func (n *Node) APIMembers(client string) (members []APIMember, known bool) {
	members = []APIMember{}
	if n.config.HTTP == "" {
		return members, true
	}
	endpoints := n.liveness.Endpoints()
	here := ipOf(n.cluster.Address())
	for _, e := range endpoints {
		sameHost := ipOf(client).IsLoopback() && ipOf(e.Gossip) == here
		if sameHost || !ipOf(e.Address).IsLoopback() {
			name := e.Node.Node
			members = append(members, APIMember{name, n.storage.idOf(name), e.Address, e.ServerName})
		}
	}
	return members, len(endpoints) > 0 && n.ID() != ""
}

// apiEndpoint returns liveness.Options.API.
func (n *Node) apiEndpoint() func() proto.APIEndpoint {
	if !n.servesAPI {
		return nil
	}
	return func() proto.APIEndpoint { return n.servers.Endpoint(ipOf(n.cluster.Address())) }
}

// ipOf returns the IP address in IP:port, or the zero value for anything else.
func ipOf(address string) netip.Addr {
	parsed, _ := netip.ParseAddrPort(address)
	return parsed.Addr()
}
