package remote

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"klatch/internal/clock"
	"klatch/internal/listener/connqueue"
	"klatch/internal/secret"
)

// handshakeTimeout bounds the TLS handshake with another node.
const handshakeTimeout = 3 * time.Second

// writeTimeout limits each write to another node, as in etcd's own listener. etcd waits for the writer of a Raft stream
// when it stops or removes a member, and without a limit that writer blocks for as long as TCP retransmits.
const writeTimeout = 5 * time.Second

// idleTimeout is how long an HTTP connection from another node stays open between requests. While its Raft streams are
// down, etcd opens extra connections that it never closes. Its probes and the state polls are more frequent than this.
const idleTimeout = 15 * time.Second

// streamPrefix is the path prefix of the long-lived responses in which etcd streams Raft messages to a peer.
const streamPrefix = "/raft/stream/"

// streamWait is how long a request for a Raft stream waits for the member to start. After a refusal, each other member
// opens 20 new connections a second. On a small machine, their handshakes take the CPU time that the start needs.
const streamWait = 2 * time.Second

// timeoutConn fails a write that takes longer than writeTimeout.
type timeoutConn struct{ net.Conn }

func (c timeoutConn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// Listener serves connections from other nodes: HTTP/1.1 for etcd peers, and gRPC over HTTP/2 for etcd clients.
type Listener struct {
	from    net.Listener
	tls     tlsSource
	peers   *connqueue.Listener
	http    http.Server
	member  atomic.Pointer[served] // nil while this node has no member
	serving sync.WaitGroup
}

// served holds a member's peer and client servers.
type served struct {
	peers   http.Handler
	grpc    *grpc.Server
	clients *connqueue.Listener
}

// servePeer handles a peer request. etcd panics if its server has just stopped, in which case the connection is simply
// closed.
func (s *served) servePeer(w http.ResponseWriter, r *http.Request) {
	defer func() {
		if recover() != nil {
			panic(http.ErrAbortHandler) // net/http does not log this one
		}
	}()
	s.peers.ServeHTTP(w, r)
}

// Listen accepts connections until Close. Nodes without a member serve their state too, so that a new node that
// knows only them finds the members.
func Listen(from net.Listener, secrets func() []secret.Secret, state func() State) *Listener {
	l := &Listener{from: from, tls: tlsSource{secrets: secrets}, peers: connqueue.New(from.Addr())}
	mux := http.NewServeMux()
	mux.HandleFunc(statePath, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(state()) // fails only if the peer has disconnected
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if member := l.memberFor(r); member != nil {
			member.servePeer(w, r)
			return
		}
		http.Error(w, "this node has no member of the store", http.StatusServiceUnavailable)
	})
	l.http.Handler = mux
	l.http.IdleTimeout = idleTimeout
	l.serving.Go(l.accept)
	l.serving.Go(func() { _ = l.http.Serve(l.peers) }) // returns after Close
	return l
}

// memberFor returns the member that serves r, or nil. A request for a Raft stream waits up to streamWait for one.
func (l *Listener) memberFor(r *http.Request) *served {
	for began := time.Now(); ; {
		member := l.member.Load()
		if member != nil || !strings.HasPrefix(r.URL.Path, streamPrefix) || time.Since(began) > streamWait ||
			clock.Sleep(r.Context(), 50*time.Millisecond) != nil {
			return member
		}
	}
}

// Serve routes peer requests to peers and client connections to clients, until Unserve is called.
func (l *Listener) Serve(peers http.Handler, clients *grpc.Server) {
	member := &served{peers: peers, grpc: clients, clients: connqueue.New(l.from.Addr())}
	l.serving.Go(func() { _ = member.grpc.Serve(member.clients) }) // returns after Unserve
	l.member.Store(member)
}

// Unserve stops serving the member and closes its client connections.
func (l *Listener) Unserve() {
	if member := l.member.Swap(nil); member != nil {
		member.grpc.Stop()
	}
}

func (l *Listener) accept() {
	for {
		conn, err := l.from.Accept()
		if err != nil {
			return
		}
		l.serving.Go(func() { l.route(conn) })
	}
}

// route verifies the peer's certificate and dispatches the connection by its negotiated protocol.
func (l *Listener) route(conn net.Conn) {
	config, err := l.tls.config("h2", "http/1.1")
	if err != nil {
		conn.Close()
		return
	}
	secured := tls.Server(timeoutConn{conn}, config)
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	if err := secured.HandshakeContext(ctx); err != nil {
		conn.Close()
		return
	}
	if accepted, ok := conn.(interface{ Proven() }); ok { // see cluster.Socket
		accepted.Proven()
	}
	if secured.ConnectionState().NegotiatedProtocol != "h2" {
		l.peers.Give(ctx, secured)
	} else if member := l.member.Load(); member != nil {
		member.clients.Give(ctx, secured)
	} else {
		secured.Close()
	}
}

// Close closes the listener and all its connections.
func (l *Listener) Close() {
	l.from.Close()
	l.Unserve()
	l.http.Close()
	l.peers.Close()
	l.serving.Wait()
}
