package cluster

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"klatch/internal/budget"
)

const (
	// maxFrameBytes limits the content of a frame, and with it the buffer that each end of a stream keeps. The
	// exception is a large payload of Broadcast or SendTo, which gets a frame to itself.
	maxFrameBytes = budget.Small
	// lengthBytes is the size of a frame's length prefix.
	lengthBytes = 4
)

var errFrame = errors.New("malformed frame")

// streamConn exchanges frames over TLS. One goroutine may read while another writes. To end it, close the underlying
// connection, which unlike [tls.Conn.Close] never blocks.
type streamConn struct {
	conn    *tls.Conn
	in, out []byte
}

// newFrame returns an empty frame in the connection's buffer. Append the content, and pass the result to write.
func (c *streamConn) newFrame() []byte { return append(c.out[:0], 0, 0, 0, 0) }

func (c *streamConn) write(frame []byte) error {
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-lengthBytes))
	if len(frame) <= lengthBytes+maxFrameBytes {
		c.out = frame
	}
	_, err := c.conn.Write(frame)
	return err
}

// read returns the content of the next frame, which is valid until the next call. It fails if that exceeds limit.
func (c *streamConn) read(limit uint32) ([]byte, error) {
	c.in = slices.Grow(c.in[:0], lengthBytes)[:lengthBytes]
	if _, err := io.ReadFull(c.conn, c.in); err != nil {
		return nil, err
	}
	length := binary.BigEndian.Uint32(c.in)
	if length > limit {
		return nil, errFrame
	}
	frame := slices.Grow(c.in[:0], int(length))[:length]
	if length <= maxFrameBytes {
		c.in = frame
	}
	_, err := io.ReadFull(c.conn, frame)
	return frame, err
}

const (
	// A receiver sends a tick every busyTick while payloads arrive, and otherwise every idleTick.
	busyTick = 100 * time.Millisecond
	idleTick = time.Second
	// tickTimeout is how long a sender waits for a tick before it reconnects.
	tickTimeout = 5 * time.Second
	// keptTicks covers at least six seconds. A payload that refers to an older tick arrives without a time.
	keptTicks = 64
)

// ticks holds the local times of a stream's latest ticks, which are numbered from 1. The receiver reads its clock
// before it sends a tick, and the sender after it has received it. It is safe for concurrent use.
type ticks struct {
	mu    sync.Mutex // guards the fields below
	last  uint64
	times [keptTicks]time.Time
}

func (t *ticks) add(at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last++
	t.times[t.last%keptTicks] = at
}

// before returns the number of the latest tick strictly before at, or 0 if none is known.
func (t *ticks) before(at time.Time) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	for n := t.last; t.kept(n); n-- {
		if t.times[n%keptTicks].Before(at) {
			return n
		}
	}
	return 0
}

// time returns the time of tick n, or the zero time if it is not known.
func (t *ticks) time(n uint64) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.kept(n) {
		return time.Time{}
	}
	return t.times[n%keptTicks]
}

func (t *ticks) kept(n uint64) bool { return 0 < n && n <= t.last && t.last-n < keptTicks }
