// Package klatch gives Go programs shared sessions, documents and an HTTP cache. You need no extra server, because each program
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
// Gossip or Join in [Config].
package klatch

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/front"
	"klatch/internal/node"
	"klatch/session"
)

// Node is the node that runs in this program. It is safe for concurrent use.
type Node struct {
	node  *node.Node
	leave context.CancelFunc
	ended chan struct{} // closed when the node has stopped
	err   error         // the result of Close; set before ended is closed
	once  sync.Once

	requests atomic.Int64 // requests that Middleware serves at this moment
}

func init() { front.New = func(n *node.Node) any { return &Node{node: n} } }

// maxRequestWait is how long Close waits for running requests.
const maxRequestWait = 10 * time.Second

// Open starts a node. With the zero Config, the node is alone and keeps its data in the directory klatch-data. An error names
// every wrong field and says how to correct it. Call Close before the program ends.
func Open(config Config) (*Node, error) {
	settings, err := config.node()
	if err != nil {
		return nil, openError{err}
	}
	return start(settings, config.logger())
}

func start(settings config.Config, logger *zap.Logger) (*Node, error) {
	settings.Application = true
	started, err := node.Start(context.Background(), settings, "", logger)
	if err != nil {
		return nil, openError{err}
	}
	ctx, leave := context.WithCancel(context.Background())
	n := &Node{node: started, leave: leave, ended: make(chan struct{})}
	go func() {
		defer close(n.ended)
		if n.err = started.Run(ctx); n.err != nil && ctx.Err() == nil {
			logger.Error("the node has stopped by itself", zap.Error(n.err))
		}
	}()
	return n, nil
}

// Middleware gives each request its session, and then calls next. Handlers get the session from [session.From]. Middleware saves
// the session before it sends the response.
func (n *Node) Middleware(next http.Handler) http.Handler {
	handler := n.node.Middleware(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.requests.Add(1)
		defer n.requests.Add(-1)
		handler.ServeHTTP(w, r)
	})
}

// Sessions gives access to all sessions by their ids, for work outside of requests. Use Load, Update and Delete for one session,
// and Devices and RevokeAll for all sessions of a user. The adapters for other session packages also need the result.
func (n *Node) Sessions() *session.Manager { return (*session.Manager)(n.node.Sessions()) }

// Documents gives access to small records that all nodes share. The program chooses their ids.
func (n *Node) Documents() *Documents { return &Documents{n.node.Documents()} }

// API returns the HTTP API for programs in other languages. It has all paths of docs/openapi.yaml except the paths for
// operators. Mount it at "/v1/", outside of Middleware.
//
// A client of the API can read and change every session and document. So the handler calls allow for each request. Let allow
// check a secret that only your own programs know, such as a token in the header Authorization. If allow returns false or is
// nil, the request gets 403.
func (n *Node) API(allow func(*http.Request) bool) http.Handler { return n.node.API(allow) }

// Proxy returns a caching proxy for the server that Config.Origin names. It keeps the responses that the server allows caches to
// share. When a response changes, all nodes drop it. The proxy forwards all other requests, so every client of this handler can
// reach the server.
func (n *Node) Proxy() http.Handler { return n.node.ProxyHandler() }

// Name returns the name of this node in the cluster.
func (n *Node) Name() string { return n.node.Name() }

// Ready reports whether the node has joined its cluster and its store has answered. Use it for the health check of your load
// balancer.
func (n *Node) Ready() bool {
	ready, _ := n.node.Ready()
	return ready
}

// Drain makes Ready return false. The node still serves requests. To stop a program without losing requests, call Drain, wait
// until your load balancer sends no more requests, and then call Close.
func (n *Node) Drain() { n.node.BeginDrain() }

// Close waits for running requests, saves all remaining changes and leaves the cluster. It waits for requests for at most ten
// seconds, and takes at most half a minute in total. Before Close, call Shutdown of your http.Server, because requests that
// arrive later fail. Further calls return the same error.
//
// A program that imports klatch/store/embedded takes up to 30 s more to hand over its data. If Close returns an error,
// keep the directory and start the program again.
func (n *Node) Close() error {
	n.once.Do(func() {
		for end := time.Now().Add(maxRequestWait); n.requests.Load() > 0 && time.Now().Before(end); {
			time.Sleep(5 * time.Millisecond)
		}
		n.leave()
	})
	<-n.ended
	return n.err
}
