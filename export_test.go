package klatch

import (
	"klatch/cluster"
	"klatch/internal/testkit/netsim"
)

// Members returns the names of the nodes that serve requests.
func Members(n *Node) []string { return cluster.Ready(n.node().Peers()) }

// OpenOn is like Open, but the node gossips on a simulated network.
func OpenOn(transport *netsim.Transport, config Config) (*Node, error) {
	settings, err := config.node()
	if err != nil {
		return nil, err
	}
	settings.Transport = transport
	return config.start(settings)
}

// GossipAddress returns the address at which other nodes join n.
func GossipAddress(n *Node) string { return n.node().Address("gossip") }
