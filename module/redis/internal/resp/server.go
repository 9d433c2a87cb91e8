package resp

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/budget"
	"klatch/internal/listener/preauth"
	"klatch/internal/tenant"
	"klatch/module/redis/internal/keyspace"
	"klatch/module/redis/internal/keyspace/pubsub"
)

// Options configures a [Server]. Login and Logger are required.
type Options struct {
	// Values is the keyspace of unauthenticated clients. If it is nil, authentication is required.
	Values *keyspace.Manager
	// Login authenticates a user and returns a Grant, or nil if the password is wrong. The name is "default" for
	// clients that send only a password.
	Login func(address, name, password string) Grant
	// Tenant returns the counters and rate limiter of the tenant with the given key prefix. It is called once per
	// pipeline. Either result may be nil.
	Tenant func(space string) (*Counts, *tenant.Limiter)
	// BlameCPU distinguishes overload from an unavailable store; see monitor.Store.BlameCPU. It is optional.
	BlameCPU func(error) error
	// Hub carries pub/sub messages. Default: a hub without peers.
	Hub *pubsub.Hub
	// Buffers bounds the memory for large commands, replies and scripts. Small ones get as much again, and
	// idle connections twice as much. If it is nil, there is no bound.
	Buffers *budget.Budget
	// Topology is the cluster that the server describes as a Sentinel. Default: only this node, which is ready.
	Topology Topology
	// Unsupported counts the commands that klatch lacks. Default: a private counter.
	Unsupported *Unsupported
	Logger      *zap.Logger
}

// Grant returns the keyspace that a client may currently access. It returns nil once the token or tenant has been
// removed, which closes the connection.
type Grant func() *keyspace.Manager

const (
	// minConnections and maxConnections bound the connection limit. Unauthenticated clients cannot reach it.
	minConnections, maxConnections = 2 * preauth.MaxClients, 10_000
	// refusalTimeout bounds the TLS handshake and the error reply for a connection over the limit.
	refusalTimeout = time.Second
)

// Server serves the clients of one listener.
type Server struct {
	Options
	lastID   atomic.Int64
	closed   atomic.Bool
	scripts  *scripts
	failover failover
	started  time.Time
	runID    string

	smallBuffers    *budget.Budget
	maxConnections  int
	unauthenticated *preauth.Limit
	peerClosed      func(net.Conn) bool

	mu          sync.Mutex // guards the fields below
	connections map[*connection]bool
	running     sync.WaitGroup
}

// New returns a server. Call Serve with a listener.
func New(opts Options) *Server {
	opts.Unsupported = cmp.Or(opts.Unsupported, &Unsupported{})
	if opts.Topology == nil {
		opts.Topology = func() (Node, []Node) { return Node{Ready: true}, nil }
	}
	if opts.BlameCPU == nil {
		opts.BlameCPU = func(err error) error { return err }
	}
	opts.Hub = cmp.Or(opts.Hub, new(pubsub.Hub))
	self, _ := opts.Topology()
	return &Server{
		Options:     opts,
		runID:       self.ID,
		scripts:     newScripts(opts.Buffers),
		failover:    failover{inUse: map[string]seenNode{}, names: map[string][]string{}},
		started:     time.Now(),
		connections: map[*connection]bool{},

		smallBuffers:    budget.New(opts.Buffers.Limit()),
		maxConnections:  int(min(max(opts.Buffers.Limit()/connectionBytes*2, minConnections), maxConnections)),
		unauthenticated: preauth.New(preauth.MaxClients, preauth.ClientGrace),
		peerClosed:      peerClosed,
	}
}

// Serve accepts connections until the listener is closed.
func (s *Server) Serve(listener net.Listener) {
	for {
		accepted, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // for example, too many open files
			s.Logger.Warn("cannot accept a Redis connection", zap.Error(err))
			time.Sleep(50 * time.Millisecond)
			continue
		}
		s.begin(accepted)
	}
}

// begin serves or refuses a connection in a new goroutine. It does no I/O, because with TLS even a write waits for the
// client.
func (s *Server) begin(accepted net.Conn) {
	s.unauthenticated.Add(accepted)
	c := newConnection(s, accepted)
	s.mu.Lock()
	defer s.mu.Unlock()
	serve := c.serve
	switch {
	case s.closed.Load():
		accepted.Close() // there has been no handshake, so this sends nothing
		return
	case len(s.connections) >= s.maxConnections:
		serve = c.refuseConnection
	default:
		s.connections[c] = true
	}
	s.running.Go(func() {
		serve()
		s.unauthenticated.Remove(accepted)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.connections, c)
	})
}

// refuseConnection tells a client that the server is full, and disconnects it.
func (c *connection) refuseConnection() {
	defer c.net.Close()
	defer c.watchdog.stop()
	_ = c.net.SetDeadline(time.Now().Add(refusalTimeout))
	_, _ = c.net.Write([]byte("-ERR max number of clients reached\r\n"))
}

// count returns the number of open connections.
func (s *Server) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.connections)
}

// clients returns the open connections, oldest first.
func (s *Server) clients() []*connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Keys(s.connections), func(a, b *connection) int { return cmp.Compare(a.id, b.id) })
}

// Disconnect closes each open connection after its current commands.
func (s *Server) Disconnect() {
	for _, c := range s.clients() {
		c.disconnect()
	}
}

// Close closes each connection after its current command, or immediately once ctx is done. The caller must close the
// listener first.
func (s *Server) Close(ctx context.Context) {
	s.AnnounceFailovers() // the node may have had no grace period
	s.closed.Store(true)
	for _, c := range s.clients() {
		c.wake()
	}
	stop := context.AfterFunc(ctx, func() {
		for _, c := range s.clients() {
			c.watchdog.cancel()
			c.net.Close()
		}
	})
	defer stop()
	s.running.Wait()
}
