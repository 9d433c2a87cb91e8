package resp

import (
	"crypto/tls"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/budget"
)

const (
	// maxMailbox limits the pushes that wait for one client, in bytes. It is Redis's default for subscribers.
	maxMailbox = 32 << 20
	// pushOverhead is the memory of a queued push besides its strings.
	pushOverhead = 128
	// pollInput is how long a connection that has more pushes to send waits for a command. Without it, a steady stream
	// of pushes would keep the connection from ever reading.
	pollInput = time.Millisecond
)

// mailbox queues the pushes that other goroutines have for a connection. The connection writes them between replies.
type mailbox struct {
	mu sync.Mutex // guards the fields below
	pending
	parked bool // the connection is waiting for input
	closed bool
}

// pending is a sequence of pushes, and their memory.
type pending struct {
	pushes       []func() // each writes one push to connection.out
	bytes        int      // without the payloads
	held         budget.Reservation
	payloadBytes int
	payloads     budget.Shares
}

func (p *pending) release() {
	p.held.Release()
	p.payloads.Release()
	*p = pending{}
}

// push queues write. If the client has fallen too far behind, push disconnects it. It may be called from any
// goroutine, and does not block.
func (c *connection) push(write func()) { c.pushShared(0, nil, write) }

// pushShared is like push, if write retains the given bytes, and a payload that other connections share.
func (c *connection) pushShared(bytes int, payload []byte, write func()) {
	m := &c.mailbox
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	m.held.Budget = c.server.Buffers
	m.held.Account = c.info.Load().space
	m.bytes += pushOverhead + bytes
	m.payloadBytes += len(payload)
	total := m.bytes + m.payloadBytes
	// A slow subscriber must reach its own limit before it exhausts the budget of the others.
	fits := int64(total) <= min(maxMailbox, m.held.Budget.Limit()/2) && m.held.Grow(m.bytes)
	if !fits || total > budget.Small && !m.payloads.Add(m.held.Budget, m.held.Account, payload) {
		m.closed = true
		m.release()
		c.logSlow()
		c.abort()
		return
	}
	m.pushes = append(m.pushes, write)
	if m.parked {
		m.parked = false
		c.wake()
	}
}

func (c *connection) logSlow() {
	c.server.Logger.Warn("disconnected a Redis client that has too many unread messages",
		zap.Stringer("client", c.net.RemoteAddr()))
}

// abort closes the socket without the TLS alert, which could block.
func (c *connection) abort() {
	if secured, ok := c.net.(*tls.Conn); ok {
		secured.NetConn().Close()
	} else {
		c.net.Close()
	}
}

// writePushes writes the queued pushes. The reply buffer must end with a complete reply.
func (c *connection) writePushes() {
	m := &c.mailbox
	m.mu.Lock()
	taken := m.pending
	m.pending = pending{}
	m.parked = false
	m.mu.Unlock()
	defer taken.release()
	for _, write := range taken.pushes {
		if c.out.full() {
			c.flush()
		}
		if c.closing {
			return
		}
		begin := len(c.out.buf)
		write()
		if c.out.err != nil { // the client must not miss a push without noticing
			c.out.truncate(begin)
			c.logSlow()
			c.closing = true
		}
	}
}

// sendPushesFirst sends the queued pushes ahead of the buffered replies.
func (c *connection) sendPushesFirst() {
	replies := c.out
	defer func() { c.out = replies }()
	c.out = reply{resp3: replies.resp3, streams: true, held: budget.Reservation{
		Budget: replies.held.Budget, SmallBudget: replies.held.SmallBudget, Account: replies.held.Account,
	}}
	c.writePushes()
	c.flush()
}

// park makes a push interrupt the connection's next read.
func (c *connection) park() {
	m := &c.mailbox
	m.mu.Lock()
	defer m.mu.Unlock()
	m.parked = len(m.pushes) == 0
	if !m.parked {
		_ = c.net.SetReadDeadline(time.Now().Add(pollInput))
	}
}

// discard drops the queued pushes. If final is set, it also drops all later ones.
func (m *mailbox) discard(final bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = m.closed || final
	m.release()
}

// push writes the header of a push with n elements.
func (r *reply) push(n int) {
	if r.resp3 {
		r.length('>', n)
	} else {
		r.array(n)
	}
}
