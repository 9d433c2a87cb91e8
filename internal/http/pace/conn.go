package pace

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// Listener wraps inner to disconnect clients that read slower than minRate bytes per second, measured per 64 KB. A
// minRate of 0 disables the limit.
func Listener(inner net.Listener, minRate int) net.Listener {
	if minRate <= 0 {
		return inner
	}
	return listener{inner, maxWait(minRate)}
}

type listener struct {
	net.Listener
	maxWait time.Duration
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{Conn: accepted, maxWait: l.maxWait}, nil
}

// conn applies a deadline to each write. It hides the TCP connection's ReadFrom method, which would bypass Write.
type conn struct {
	net.Conn
	maxWait  time.Duration
	deadline atomic.Int64  // write deadline in Unix nanoseconds
	acked    atomic.Uint64 // bytes acknowledged when the deadline was set
	foreign  atomic.Bool   // net/http or a handler set the deadline; Write must not change it

	expected atomic.Int64 // see Expect
	held     []byte       // start of a response, coalesced with the next write
}

// slack saves system calls: a write reuses the current deadline if at least maxWait-slack remains.
const slack = time.Second

// maxHeld is the size of net/http's write buffer.
const maxHeld = 4 << 10

// Expect announces that the upcoming writes total at least n bytes. A shorter first write is coalesced with the second.
//
// net/http flushes the header and the start of a large body from its buffer and writes the rest separately. The extra
// write would add 25% to the cost of a 16 KiB hit.
func (c *conn) Expect(n int) { c.expected.Store(int64(n)) }

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	if int64(len(p)) < c.expected.Swap(0) && len(c.held)+len(p) <= maxHeld {
		c.held = append(c.held, p...)
		return len(p), nil
	}
	// The kernel gets all of p at once, which saves system calls. The deadline is renewed while the client keeps up.
	for written := 0; ; {
		if err := c.setDeadline(); err != nil {
			return written, err
		}
		n, err := c.send(p[written:])
		written += n
		if !errors.Is(err, os.ErrDeadlineExceeded) || c.foreign.Load() || n < chunkBytes && !c.isReading() {
			return written, err
		}
	}
}

// send writes the held bytes and p in a single writev. It returns the number of bytes written from p.
func (c *conn) send(p []byte) (int, error) {
	if len(c.held) == 0 {
		return c.Conn.Write(p)
	}
	n, err := (&net.Buffers{c.held, p}).WriteTo(c.Conn)
	ofHeld := min(int(n), len(c.held))
	c.held = append(c.held[:0], c.held[ofHeld:]...)
	return int(n) - ofHeld, err
}

// setDeadline sets the deadline for the next write.
func (c *conn) setDeadline() error {
	now := time.Now()
	if c.foreign.Load() || c.deadline.Load() >= now.Add(c.maxWait-slack).UnixNano() {
		return nil
	}
	deadline := now.Add(c.maxWait)
	c.deadline.Store(deadline.UnixNano())
	c.acked.Store(acked(c.Conn))
	return c.Conn.SetWriteDeadline(deadline)
}

// isReading reports whether the client has acknowledged at least chunkBytes since the deadline was set. A blocked write
// does not imply a stalled client: the kernel buffers megabytes and accepts more only once a third has drained, which
// can take minutes for a slow client.
func (c *conn) isReading() bool { return acked(c.Conn) >= c.acked.Load()+chunkBytes }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	if t.IsZero() && !c.foreign.Load() {
		return nil // net/http clears the deadline after each request; keep ours for the next one
	}
	c.foreign.Store(!t.IsZero())
	c.deadline.Store(0)
	return c.Conn.SetWriteDeadline(t)
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.Conn.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// CloseWrite half-closes the connection. net/http calls it before closing.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
