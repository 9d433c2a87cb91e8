package redis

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

	"klatch/internal/keyspace"
	"klatch/internal/tenant"
	"klatch/internal/web/traffic"
)

// Options configure a [Server]. Login and Logger are required.
type Options struct {
	// Values has the keys of clients that have not logged in. If it is nil, clients must log in first.
	Values *keyspace.Manager
	// Login returns what a user may use. It returns nil if the password is wrong. Clients that send only a password have
	// the name "default".
	Login func(ctx context.Context, address, name, password string) Grant
	// Tenant returns the counters and the limiter of the tenant with this prefix of keys. It is called once for a pipeline. Both results
	// may be nil.
	Tenant func(space string) (*traffic.Commands, *tenant.Limiter)
	// Sessions are patterns of keys with sessions in JSON; see session.go.
	Sessions []string
	Logger   *zap.Logger
}

// Grant returns the keys that a client may use now. It returns nil after an operator has removed the token or the tenant. Then the
// connection ends.
type Grant func() *keyspace.Manager

// maxConnections limits the clients of one node.
const maxConnections = 10_000

// Server serves the clients of one listener.
type Server struct {
	Options
	lastID   atomic.Int64
	closed   atomic.Bool
	scripts  *scripts
	slowlog  slowlog
	monitors monitors
	started  time.Time

	mu          sync.Mutex // guards the fields below
	connections map[*connection]bool
	running     sync.WaitGroup
}

// New returns a server. Call Serve with a listener.
func New(opts Options) *Server {
	return &Server{Options: opts, scripts: newScripts(), monitors: monitors{all: map[chan string]string{}}, started: time.Now(), connections: map[*connection]bool{}}
}

// Serve accepts connections until the listener is closed.
func (s *Server) Serve(listener net.Listener) {
	for {
		accepted, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // for example, too many open files
			s.Logger.Warn("a client of the Redis protocol could not connect", zap.Error(err))
			time.Sleep(50 * time.Millisecond)
			continue
		}
		s.begin(accepted)
	}
}

func (s *Server) begin(accepted net.Conn) {
	c := newConnection(s, accepted)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Load() || len(s.connections) >= maxConnections {
		_ = accepted.SetWriteDeadline(time.Now().Add(time.Second))
		_, _ = accepted.Write([]byte("-ERR max number of clients reached\r\n"))
		accepted.Close()
		return
	}
	s.connections[c] = true
	s.running.Go(func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.connections, c)
	})
}

// clients returns the connections, the oldest first.
func (s *Server) clients() []*connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Keys(s.connections), func(a, b *connection) int { return cmp.Compare(a.id, b.id) })
}

// Close ends all connections after their current command. Close the listener first. If ctx ends, Close interrupts the commands.
func (s *Server) Close(ctx context.Context) {
	s.closed.Store(true)
	s.mu.Lock()
	for c := range s.connections {
		_ = c.net.SetReadDeadline(time.Now()) // a connection that waits for a command ends now
	}
	s.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.connections {
			c.net.Close()
		}
	})
	defer stop()
	s.running.Wait()
}
