package pace

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// Listener returns a listener that closes connections of clients that read too slowly. A client must read at least minRate bytes
// per second, measured for each 64 KB. If minRate is 0, any rate is allowed.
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

// conn sets a deadline for its writes. It hides the ReadFrom method of TCP connections, because ReadFrom would bypass Write.
type conn struct {
	net.Conn
	maxWait  time.Duration
	deadline atomic.Int64  // the deadline of writes, in Unix nanoseconds
	acked    atomic.Uint64 // bytes that the client had received when conn set the deadline
	foreign  atomic.Bool   // true: net/http or a handler has set a deadline, which Write must not change

	expected atomic.Int64 // see Expect
	held     []byte       // the beginning of an answer, which leaves with the next write
}

// slack saves system calls. A write keeps the deadline of an earlier write if at least maxWait minus slack is left. So not every
// write has to set a new deadline.
const slack = time.Second

// maxHeld is the size of the buffer of net/http.
const maxHeld = 4 << 10

// Expect says that the next writes have at least n bytes together. If the first one is shorter, it leaves with the second one.
//
// net/http fills its buffer with the header and the beginning of a large body, and writes the rest separately. The second write
// would make a hit of 16 KiB a quarter more expensive.
func (c *conn) Expect(n int) { c.expected.Store(int64(n)) }

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	if int64(len(p)) < c.expected.Swap(0) && len(c.held)+len(p) <= maxHeld {
		c.held = append(c.held, p...)
		return len(p), nil
	}
	return inChunks(p, func(chunk []byte) (written int, err error) {
		for {
			if err := c.setDeadline(); err != nil {
				return written, err
			}
			n, err := c.send(chunk[written:])
			written += n
			if !errors.Is(err, os.ErrDeadlineExceeded) || c.foreign.Load() || !c.isReading() {
				return written, err
			}
		}
	})
}

// send writes the held bytes and p with one system call, writev. It returns how many bytes of p were written.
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

// isReading reports whether the client has received at least chunkBytes since the deadline was set. A blocked write does not
// prove that the client has stopped reading. The kernel buffers megabytes of data. It accepts more data only after it has sent a
// third of the buffer. With a slow client, this can take minutes.
func (c *conn) isReading() bool { return acked(c.Conn) >= c.acked.Load()+chunkBytes }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	if t.IsZero() && !c.foreign.Load() {
		return nil // net/http clears the deadline after each request; conn keeps its own for the next one
	}
	c.foreign.Store(!t.IsZero())
	c.deadline.Store(0)
	return c.Conn.SetWriteDeadline(t)
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.Conn.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// CloseWrite tells the client that no more data will follow. net/http calls it before it closes a connection.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
