package node_test

import (
	"klatch/internal/node"
	"klatch/server"
)

// Package server imports package node, so only an external test file can import it.
func init() {
	node.NewServers = func() node.Servers { return node.ServersOf(server.New(server.Options{})) }
}
