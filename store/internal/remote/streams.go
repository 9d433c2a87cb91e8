package remote

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
)

// streamPrefix is the path prefix of the long-lived responses in which etcd streams Raft messages to a peer. The path
// ends with that peer's ID in hexadecimal.
const streamPrefix = "/raft/stream/"

// connKey is the context key of a request's connection.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// streams tracks the connections of the Raft streams that this node serves. It is safe for concurrent use.
type streams struct {
	mu      sync.Mutex
	members map[net.Conn]uint64 // the ID of the member that reads the stream
}

// track registers the connection of r if r opens a stream. Call done when the request has ended.
func (s *streams) track(r *http.Request) (done func()) {
	conn, ok := r.Context().Value(connKey{}).(*tls.Conn)
	member, err := strconv.ParseUint(path.Base(r.URL.Path), 16, 64)
	if !ok || err != nil || !strings.HasPrefix(r.URL.Path, streamPrefix) {
		return func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.members == nil {
		s.members = map[net.Conn]uint64{}
	}
	socket := conn.NetConn().(timeoutConn).Conn
	s.members[socket] = member
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.members, socket)
	}
}

// of returns the connections of the streams to a member.
func (s *streams) of(member uint64) (conns []net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn, id := range s.members {
		if id == member {
			conns = append(conns, conn)
		}
	}
	return conns
}

// ResetStreams makes a member open its Raft streams from this node again. Call it when the member is reachable after a
// partition.
//
// Otherwise the member receives nothing until TCP retransmits, and the backoff has by then grown to the length of the
// partition. etcd's read timeout for streams has no effect: it sets http.Transport.Dial, which DialContext overrides.
// The connections end with a reset, because a FIN would wait behind the lost data.
func (l *Listener) ResetStreams(member uint64) {
	for _, conn := range l.streams.of(member) {
		if tcp, ok := conn.(interface{ SetLinger(sec int) error }); ok {
			_ = tcp.SetLinger(0) // fails only if the connection is closed
		}
		conn.Close()
	}
}
