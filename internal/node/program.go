package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/cache"
	"klatch/internal/document"
	"klatch/proto"
	"klatch/store"
)

// program is the state of a node that is embedded in a Go program.
type program struct {
	requests atomic.Int64 // in flight in Middleware
	close    func() error
}

// maxRequestWait is how long Close waits for the requests in flight.
const maxRequestWait = 10 * time.Second

// RunInBackground runs the node until Close is called or the node stops on its own.
func (n *Node) RunInBackground() {
	ctx, leave := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() {
		err := n.Run(ctx)
		if err != nil && ctx.Err() == nil {
			n.logger.Error("the node stopped unexpectedly", zap.Error(err))
		}
		result <- err
	}()
	n.program.close = sync.OnceValue(func() error {
		n.engine.sessions.StopWatches()
		for end := time.Now().Add(maxRequestWait); n.program.requests.Load() > 0 && time.Now().Before(end); {
			time.Sleep(5 * time.Millisecond)
		}
		leave()
		return <-result
	})
}

// Close waits for in-flight Middleware requests and stops a node started with RunInBackground.
func (n *Node) Close() error { return n.program.close() }

// Documents returns the documents of the default tenant.
func (n *Node) Documents() *document.Manager { return n.engine.documents }

// BeginDrain marks the node not ready and notifies its peers. The node keeps serving requests until Run stops it.
// It ends session watches, whose streams would otherwise block the shutdown of a program's HTTP server.
func (n *Node) BeginDrain() {
	n.engine.sessions.StopWatches()
	n.setState(proto.Draining)
	n.engine.cluster.SetState(proto.Draining)
	if leaver, ok := n.store.(store.Leaver); ok {
		leaver.BeginLeave()
	}
}

// Caches returns the hub of the program's caches.
func (n *Node) Caches() *cache.Hub { return n.engine.caches }

// Peers returns the cluster's members and RPC transport.
func (n *Node) Peers() cluster.Peers { return n.engine.publisher }
