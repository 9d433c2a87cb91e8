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
// The program keeps its own HTTP listeners. The node opens a single port, for peer traffic, and only if Gossip or Join
// is set in [Config]. Package klatch/server adds the HTTP API, the console, the caching proxy and the Redis port.
package klatch

import (
	"context"
	"errors"
	"iter"
	"net/http"

	"klatch/internal/config"
	"klatch/internal/events"
	"klatch/internal/node"
	"klatch/proto"
	"klatch/session"
)

// Node is a cluster node embedded in this process. It is safe for concurrent use.
type Node node.Node

func (n *Node) node() *node.Node { return (*node.Node)(n) }

// Open starts a node. With the zero Config, the node runs standalone and stores its data in the klatch-data directory.
// If the configuration is invalid, the error lists every offending field and how to fix it. The caller must call Close
// before exiting.
func Open(config Config) (*Node, error) {
	settings, err := config.node()
	if err != nil {
		return nil, openError{err}
	}
	return config.start(settings)
}

func (c *Config) start(settings config.Config) (*Node, error) {
	settings.Application = true
	var servers node.Servers
	if c.Servers != nil {
		servers = c.Servers.Hooks()
	}
	started, err := node.Start(context.Background(), settings, servers, "", c.logger())
	if err != nil {
		return nil, openError{err}
	}
	started.RunInBackground()
	return (*Node)(started), nil
}

// Middleware attaches a session to each request and calls next. Handlers access the session with [session.From]. It is
// saved before the response is sent.
func (n *Node) Middleware(next http.Handler) http.Handler { return n.node().Middleware(next) }

// Sessions returns the session manager, for access to sessions outside of a request. Load, Update and Delete operate on
// one session by ID; Devices and RevokeAll operate on all of a user's sessions. The adapters for third-party session
// packages also take a manager.
func (n *Node) Sessions() *session.Manager { return (*session.Manager)(n.node().Sessions()) }

// Documents returns the documents: small records with caller-chosen IDs, shared by all nodes.
func (n *Node) Documents() *Documents { return &Documents{n.node().Documents()} }

// Name returns the node's name in the cluster.
func (n *Node) Name() string { return n.node().Name() }

// Ready reports whether the node has joined its cluster and reached its store. Use it for load balancer health checks.
func (n *Node) Ready() bool {
	ready, _ := n.node().Ready()
	return ready
}

// Drain makes Ready return false while the node keeps serving requests. For a graceful shutdown, call Drain, wait until
// the load balancer stops sending traffic, and then call Close.
func (n *Node) Drain() { n.node().BeginDrain() }

// Close waits up to ten seconds for in-flight requests, flushes pending writes and leaves the cluster. It takes at most
// 30 seconds in total. Shut down the http.Server first, because requests that arrive after Close fail. Subsequent calls
// return the same result.
//
// With klatch/store/embedded, handing over the node's data takes up to 30 seconds more. If Close then returns an error,
// keep the data directory and restart the program.
func (n *Node) Close() error { return n.node().Close() }

// Event describes a change made on any node in the cluster.
type Event struct {
	// Cause is "created", "changed", "destroyed", "expired" or "rotated". The special cause "reset" means that events
	// may have been lost; the subscriber should reload the sessions and documents that it is watching.
	Cause string

	Session  string // ID of the changed session, if any
	User     string // the user whose data changed, if any
	Document string // ID of the changed document, if any

	// Version is the new version of the session or document, or zero if it was deleted.
	Version proto.Version

	URLs []string // paths whose cached responses have changed
}

// Events subscribes to subsequent changes on all nodes. A topic is "session:ID", "principal:USER" for all of a user's
// sessions, "document:ID", "url:/PATH", or "tenant" for everything. The returned iterator ends when ctx is done or the
// node is closed. Events returns an error if a topic is invalid or there are too many subscribers.
//
// Session events include the session ID. The ID is not a credential, but check that a client is authorized to see
// events before forwarding them to it.
func (n *Node) Events(ctx context.Context, topics ...string) (iter.Seq[Event], error) {
	if len(topics) == 0 {
		return nil, errors.New("klatch: Events needs a topic, such as principal:ann")
	}
	subscriber, err := n.node().Subscribe(topics...)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, subscriber.Close) // in case the caller never iterates
	return func(yield func(Event) bool) {
		defer func() {
			stop()
			subscriber.Close()
		}()
		for {
			e, err := subscriber.Next(ctx)
			if errors.Is(err, events.ErrSlow) { // resubscribe, and report the gap as a reset
				var again *events.Subscriber
				if again, err = n.node().Subscribe(topics...); err == nil {
					subscriber, e = again, events.Event{Reset: true}
				}
			}
			if err != nil || !yield(newEvent(e)) {
				return
			}
		}
	}, nil
}

func newEvent(e events.Event) Event {
	if e.Reset {
		return Event{Cause: "reset"}
	}
	public := Event{Cause: e.Cause.String(), User: e.User, URLs: e.URLs}
	switch e.Key.Kind {
	case proto.KindSession:
		public.Session, public.Version = e.Key.ID, e.Version
	case proto.KindDocument:
		public.Document, public.Version = e.Key.ID, e.Version
	}
	return public
}
