package module

import (
	"context"
	"net"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/budget"
	"klatch/internal/config"
	"klatch/internal/node"
)

// Host is what a node offers to its modules. A module may keep the pointer.
type Host struct {
	*node.Parts
	Node   *node.Node
	Config *config.Config
	Logger *zap.Logger
	// RequestLogger is for messages that every request can cause. It writes each at most ten times a second.
	RequestLogger *zap.Logger
	Guard         *access.Guard
	Buffers       *budget.Budget // shared by all listeners

	// Listener returns the socket of a raw listener that the module's settings declare, with TLS if the node has
	// certificates. It returns nil if the listener is disabled. The host closes the socket.
	Listener func(key string) net.Listener
	// Go runs a task in the background. After the modules' Shutdown, the host cancels ctx and waits for the task.
	Go func(task func(ctx context.Context))

	// The remaining fields are set once the node has joined the cluster, before Serve.
	Members    node.Membership
	Admin      *admin.Service
	AdminHosts func(host string) bool // checks the Host header on the admin listener; nil allows all
	Pages      []page.Set             // of all modules
}
