// Package klatch provides distributed sessions, documents and caches for Go programs. Each program embeds a cluster
// node, so there is no separate server to run.
//
//	node, err := klatch.Open(klatch.Config{})
//	...
//	defer node.Close()
//	http.ListenAndServe(":8080", node.Middleware(handler))
//
// In a handler, [session.From] returns the request's session.
//
// The program keeps its own HTTP listeners. The node opens a single port, for peer traffic, and only with a network
// store or if Gossip or Join is set in [Config]. Package klatch/server adds the HTTP API, the console, the caching
// proxy and the Redis port.
package klatch

import (
	"context"
	"fmt"
	"iter"
	"net/http"

	"klatch/internal/cache"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/session"
)

// Node is a cluster node embedded in this process. It is safe for concurrent use.
type Node struct {
	node    runningNode
	caches  cache.Host
	current *Tenant // follows the request
	named   func(tenant string) *Tenant
}

// runningNode is a *node.Node; see docs/contributing/architecture.md#keeping-klatch-cheap-to-import.
type runningNode interface {
	Middleware(next http.Handler) http.Handler
	Name() string
	Ready() (bool, string)
	ReadyAsFallback() bool
	BeginDrain()
	Close() error
	Done() <-chan struct{}
	Err() error
}

func init() {
	node.Facade = func(n *node.Node) any { return newNode(n) }
}

func newNode(n *node.Node) *Node {
	return &Node{
		node:    n,
		caches:  n.Caches(),
		current: newTenant(n.RequestScope()),
		named:   func(tenant string) *Tenant { return newTenant(n.NamedScope(tenant)) },
	}
}

// Open starts a node. With the zero Config, the node runs standalone and stores its data in the klatch-data directory.
// If the configuration is invalid, the error lists every offending field and how to fix it. The caller must call Close
// before exiting. If a network store is unreachable, Open succeeds, and the node is not ready until it has connected.
func Open(config Config) (*Node, error) {
	settings, err := nodeConfig(&config)
	if err != nil {
		return nil, fmt.Errorf("klatch: %w", err)
	}
	if dir, _ := settings.StoreDir(); dir != "" && config.Application == "" {
		if err := claimDefaultStore(dir, programNames()); err != nil {
			return nil, fmt.Errorf("klatch: %w", err)
		}
	}
	return startNode(&config, settings)
}

func startNode(c *Config, settings config.Config) (*Node, error) {
	servers := node.ServersOf(c.Servers)
	started, err := node.Start(context.Background(), settings, servers, "", newLogger(c))
	if err != nil {
		return nil, fmt.Errorf("klatch: %w", err)
	}
	return newNode(started), nil
}

// Middleware attaches a session to each request and calls next. Handlers access the session with [session.From]. It is
// saved before the response is sent.
//
// Middleware can wrap any router. To install it with the Use method of Gin or Echo, see the modules session/gin,
// session/echo and session/echov4.
func (n *Node) Middleware(next http.Handler) http.Handler { return n.node.Middleware(next) }

// Sessions returns the session manager. Load, Update and Delete operate on one session by ID; Devices and LogoutUser
// operate on all of a user's sessions. The adapters for third-party session packages also take a manager. Each call
// acts on the [Tenant] of its context.
func (n *Node) Sessions() *session.Manager { return n.current.Sessions() }

// Documents returns the documents: small records with caller-chosen IDs, shared by all nodes. Each call acts on the
// [Tenant] of its context.
func (n *Node) Documents() *Documents { return n.current.Documents() }

// Events subscribes to changes, such as those of "user:ann". It is [Tenant.Events] for the tenant of ctx.
func (n *Node) Events(ctx context.Context, topics ...string) (iter.Seq[Event], error) {
	return n.current.Events(ctx, topics...)
}

// Once applies a transaction at most once per idempotency key. It is [Tenant.Once] for the tenant of ctx.
func (n *Node) Once(ctx context.Context, key string, change func(*Tx) error) error {
	return n.current.Once(ctx, key, change)
}

// Tenant returns the tenant with the given name, for code outside a request. The default tenant's name is "default".
// While no tenant has the name, calls on the result fail with [ErrNoSuchTenant].
func (n *Node) Tenant(name string) *Tenant { return n.named(name) }

// Name returns the node's name in the cluster.
func (n *Node) Name() string { return n.node.Name() }

// Ready reports whether the node has joined its cluster and reached its store. See also [Node.ServeReady].
// It stays true if the store later fails for all nodes, because they can still serve cached sessions. It is false
// as soon as the node begins to stop, for whatever reason.
func (n *Node) Ready() bool {
	ready, _ := n.node.Ready()
	return ready
}

// ServeReady is the handler for a load balancer's health check, usually at /readyz. It responds with 200 if the node is
// ready, and otherwise with 503. With the query ?fallback, an outage does not fail the check, but draining does. The
// bundled load balancers use that when no node is ready, so that pages without a session stay up.
func (n *Node) ServeReady(w http.ResponseWriter, r *http.Request) {
	fallback := r.URL.Query().Has("fallback") && n.node.ReadyAsFallback()
	if !n.Ready() && !fallback {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

// Drain makes Ready return false while the node keeps serving requests. It also ends the contexts from
// [session.Current.Watch], so that streams reconnect elsewhere. For a graceful shutdown, call Drain, wait until the
// load balancer stops sending traffic, shut down the http.Server, and then call Close.
func (n *Node) Drain() { n.node.BeginDrain() }

// Close ends the contexts from [session.Current.Watch], waits up to ten seconds for in-flight requests, writes pending
// access times and leaves the cluster. It takes at most 30 seconds. Shut down the http.Server first, because
// requests that arrive after Close fail. Subsequent calls return the same result.
//
// With klatch/store/embedded, handing over the node's data takes up to 30 seconds more. If Close then returns an error,
// keep the data directory and restart the program.
func (n *Node) Close() error { return n.node.Close() }

// Done returns a channel that is closed when the node has stopped. Besides Close, the causes are that another node has
// its name, that the cluster rejects its secret, and that an operator has told it to leave. A stopped node does not
// start again, so a program should exit or open a new one:
//
//	go func() {
//		<-node.Done()
//		if err := node.Err(); err != nil {
//			log.Fatal(err)
//		}
//	}()
func (n *Node) Done() <-chan struct{} { return n.node.Done() }

// Err returns why the node has stopped by itself. It returns nil until Done is closed, and if Close stopped the node.
func (n *Node) Err() error { return n.node.Err() }
