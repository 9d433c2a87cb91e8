package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"klatch/proto"
)

// This file has the calls of [MethodSpec.Private] methods. A node dials a connection at its first such call to a peer,
// and then sends all of them over it, concurrently.

const (
	// maxPrivateHandlers limits the handlers that run at once for one peer. Its further requests wait in the socket.
	maxPrivateHandlers = 4096
	// unansweredTimeout is how long a peer may reply to nothing, before a call that gives up also ends the connection.
	// TCP would take much longer to recover after a partition.
	unansweredTimeout = 3 * time.Second
)

// privateClient is the calling end of a connection.
type privateClient struct {
	*privateConn

	mu         sync.Mutex // guards the fields below
	lastID     uint64
	pending    map[uint64]chan privateFrame
	unanswered time.Time // of the first request since the last reply; zero if there is none
}

// invokePrivate is [Cluster.Invoke] for a private method.
func (s *peerStreams) invokePrivate(ctx context.Context, to proto.Sender, method string, body []byte) ([]byte, error) {
	client := s.clientOf(to)
	if client == nil {
		return nil, ErrUnreachable
	}
	id, replies := client.begin()
	defer client.end(id)
	if client.send(ctx, privateFrame{id, method, body}) {
		select {
		case reply := <-replies:
			if reply.text != "" {
				return nil, fmt.Errorf("%w: %s", ErrRefused, reply.text)
			}
			return reply.body, nil
		case <-client.life.Done():
		case <-ctx.Done():
		}
	}
	if client.life.Err() != nil {
		return nil, ErrUnreachable
	}
	return nil, ctx.Err()
}

// begin registers a call.
func (c *privateClient) begin() (id uint64, replies chan privateFrame) {
	replies = make(chan privateFrame, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastID++
	c.pending[c.lastID] = replies
	if c.unanswered.IsZero() {
		c.unanswered = time.Now()
	}
	return c.lastID, replies
}

// end forgets a call.
func (c *privateClient) end(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending[id] != nil && !c.unanswered.IsZero() && time.Since(c.unanswered) > unansweredTimeout {
		c.close()
	}
	delete(c.pending, id)
}

// receive passes a reply to its call, if that still waits.
func (c *privateClient) receive(reply privateFrame) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unanswered = time.Time{}
	if replies := c.pending[reply.id]; replies != nil {
		delete(c.pending, reply.id)
		replies <- reply
	}
}

// clientOf returns the connection to a peer, which may not be open yet. It returns nil if the peer is no member.
func (s *peerStreams) clientOf(to proto.Sender) *privateClient {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, member := s.peers[to]
	if !member || s.closed {
		return nil
	}
	if p.client == nil || p.client.life.Err() != nil {
		p.client = &privateClient{privateConn: newPrivateConn(p.ctx), pending: map[uint64]chan privateFrame{}}
		s.peers[to] = p
		s.tasks.Go(func() { s.runClient(p) })
	}
	return p.client
}

// runClient opens p's connection, and runs it until it breaks.
func (s *peerStreams) runClient(p streamPeer) {
	defer p.client.close()
	if !s.lookUp(p) {
		return
	}
	conn, err := s.dial(p.client.life, p.address(), streamTimeout)
	if err != nil {
		return
	}
	context.AfterFunc(p.client.life, func() { conn.Close() })
	if secured, err := s.greet(p, conn, kindPrivate); err == nil {
		p.client.run(secured.conn, p.client.receive)
	}
}

// servePrivate runs the serving end of a connection until it breaks. It returns at once if the caller is no member.
func (s *peerStreams) servePrivate(from uint64, conn net.Conn, mux *Mux) {
	p := s.find(from)
	if p.peer == nil || !s.lookUp(p) {
		return
	}
	var handlers sync.WaitGroup
	defer handlers.Wait()
	server := newPrivateConn(p.ctx)
	defer server.close()
	context.AfterFunc(server.life, func() { conn.Close() })
	secured, err := s.handshake(conn, tls.Server, p.key.public)
	if err != nil {
		return
	}
	slots := make(chan struct{}, maxPrivateHandlers)
	server.run(secured.conn, func(request privateFrame) {
		slots <- struct{}{}
		handlers.Go(func() {
			defer func() { <-slots }()
			body, err := mux.Serve(server.life, request.text, request.body)
			if err == nil {
				err = checkPrivateSize(body)
			}
			if err != nil {
				server.send(server.life, privateFrame{id: request.id, text: err.Error()})
				return
			}
			server.send(server.life, privateFrame{id: request.id, body: body})
		})
	})
}
