// Package klatch gives Go programs shared sessions, documents and caches. You need no extra server, because each program
// runs a node of the cluster.
//
//	node, err := klatch.Open(klatch.Config{})
//	...
//	defer node.Close()
//	http.ListenAndServe(":8080", node.Middleware(handler))
//
// In a handler, session.From returns the session of the visitor. See the package session.
//
// The program has its own HTTP listeners. The node opens only one port, for the messages of other nodes, and only if you set
// Gossip or Join in [Config]. Package klatch/server adds the HTTP API, the console, the caching proxy and the Redis port.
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

// Node is the node that runs in this program. It is safe for concurrent use.
type Node node.Node

func (n *Node) node() *node.Node { return (*node.Node)(n) }

// Open starts a node. With the zero Config, the node is alone and keeps its data in the directory klatch-data. An error names
// every wrong field and says how to correct it. Call Close before the program ends.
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

// Middleware gives each request its session, and then calls next. Handlers get the session from [session.From]. Middleware saves
// the session before it sends the response.
func (n *Node) Middleware(next http.Handler) http.Handler { return n.node().Middleware(next) }

// Sessions gives access to all sessions by their ids, for work outside of requests. Use Load, Update and Delete for one session,
// and Devices and RevokeAll for all sessions of a user. The adapters for other session packages also need the result.
func (n *Node) Sessions() *session.Manager { return (*session.Manager)(n.node().Sessions()) }

// Documents gives access to small records that all nodes share. The program chooses their ids.
func (n *Node) Documents() *Documents { return &Documents{n.node().Documents()} }

// Name returns the name of this node in the cluster.
func (n *Node) Name() string { return n.node().Name() }

// Ready reports whether the node has joined its cluster and its store has answered. Use it for the health check of your load
// balancer.
func (n *Node) Ready() bool {
	ready, _ := n.node().Ready()
	return ready
}

// Drain makes Ready return false. The node still serves requests. To stop a program without losing requests, call Drain, wait
// until your load balancer sends no more requests, and then call Close.
func (n *Node) Drain() { n.node().BeginDrain() }

// Close waits for running requests, saves all remaining changes and leaves the cluster. It waits for requests for at most ten
// seconds, and takes at most half a minute in total. Before Close, call Shutdown of your http.Server, because requests that
// arrive later fail. Further calls return the same error.
//
// A program that imports klatch/store/embedded takes up to 30 s more to hand over its data. If Close returns an error,
// keep the directory and start the program again.
func (n *Node) Close() error { return n.node().Close() }

// Event reports a change on any node of the cluster.
type Event struct {
	// Cause is "created", "changed", "destroyed", "expired" or "rotated". The cause "reset" means that events may be missing.
	// Then read the sessions and documents that you follow again.
	Cause string

	Session  string // the id of the changed session; empty for other events
	User     string // the user whose data has changed; empty if there is none
	Document string // the id of the changed document; empty for other events

	// Version is the version of the session or document after the change. It is zero if the session or document was removed.
	Version proto.Version

	URLs []string // paths whose cached responses have changed
}

// Events returns the changes on all nodes from now on. A topic is "session:ID", "principal:USER" for all sessions of a user,
// "document:ID", "url:/PATH", or "tenant" for all changes. Range over the result. The loop ends when ctx ends or the node
// closes. Events returns an error if a topic is unknown or there are too many followers.
//
// The events of a session contain its id. The id gives no access to the session. But before you pass events on to a client, check
// that this client may see them.
func (n *Node) Events(ctx context.Context, topics ...string) (iter.Seq[Event], error) {
	if len(topics) == 0 {
		return nil, errors.New("klatch: Events needs a topic, such as principal:ann")
	}
	subscriber, err := n.node().Subscribe(topics...)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, subscriber.Close) // also if the caller never ranges over the result
	return func(yield func(Event) bool) {
		defer func() {
			stop()
			subscriber.Close()
		}()
		for {
			e, err := subscriber.Next(ctx)
			if errors.Is(err, events.ErrSlow) { // follow again from now, and report the missing events as a reset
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
