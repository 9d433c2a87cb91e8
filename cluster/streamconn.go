package cluster

import (
	"bufio"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"klatch/internal/sys/budget"
)

const (
	// maxFrameBytes limits the plaintext of a frame, and with it the buffer at each end of a stream.
	maxFrameBytes = budget.Small
	// lengthBytes and tagBytes precede and follow the ciphertext of a frame.
	lengthBytes = 4
	tagBytes    = 16
	// randomBytes is the size of each side's contribution to the keys of a stream.
	randomBytes = 32
)

var errFrame = errors.New("malformed frame")

// streamConn exchanges frames, which are encrypted with AES-GCM under keys that are unique to one direction of one
// connection. The nonce is the frame's number, as in TLS 1.3, so a frame that is replayed, reordered or moved to
// another connection fails to decrypt. One goroutine may read while another writes.
type streamConn struct {
	conn    net.Conn
	reader  *bufio.Reader
	in, out direction
}

type direction struct {
	cipher cipher.AEAD
	nonce  [12]byte
	buffer []byte
}

// nextNonce counts a frame and returns its nonce.
func (d *direction) nextNonce() []byte {
	binary.BigEndian.PutUint64(d.nonce[:], binary.BigEndian.Uint64(d.nonce[:])+1)
	return d.nonce[:]
}

// newStreamConn derives the keys of a connection from the stream key and the handshake. hello names both incarnations
// and holds the sender's random bytes, which only holders of a gossip key can read. reply holds the receiver's.
func newStreamConn(conn net.Conn, key []byte, hello greeting, reply []byte, sender bool) (*streamConn, error) {
	c := &streamConn{conn: conn, reader: bufio.NewReader(conn)}
	payloads, ticks := &c.in, &c.out
	if sender {
		payloads, ticks = ticks, payloads
	}
	for label, d := range map[string]*direction{"payloads": payloads, "ticks": ticks} {
		derived, err := hkdf.Key(sha256.New, key, slices.Concat(hello.encode(), reply), "klatch stream "+label, 32)
		if err != nil {
			return nil, err
		}
		block, err := aes.NewCipher(derived)
		if err != nil {
			return nil, err
		}
		if d.cipher, err = cipher.NewGCM(block); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// newFrame returns an empty frame in the connection's buffer. Append the plaintext, and pass the result to write.
func (c *streamConn) newFrame() []byte { return append(c.out.buffer[:0], 0, 0, 0, 0) }

// write encrypts a frame in place and sends it.
func (c *streamConn) write(frame []byte) error {
	frame = slices.Grow(frame, tagBytes)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-lengthBytes))
	c.out.buffer = c.out.cipher.Seal(frame[:lengthBytes], c.out.nextNonce(), frame[lengthBytes:], nil)
	_, err := c.conn.Write(c.out.buffer)
	return err
}

// read returns the plaintext of the next frame, which is valid until the next call. It fails if that exceeds limit.
func (c *streamConn) read(limit uint32) ([]byte, error) {
	header := slices.Grow(c.in.buffer[:0], lengthBytes)[:lengthBytes]
	if _, err := io.ReadFull(c.reader, header); err != nil {
		return nil, err
	}
	length := binary.BigEndian.Uint32(header)
	if length > limit {
		return nil, errFrame
	}
	sealed := slices.Grow(header[:0], int(length)+tagBytes)[:length+tagBytes]
	c.in.buffer = sealed
	if _, err := io.ReadFull(c.reader, sealed); err != nil {
		return nil, err
	}
	return c.in.cipher.Open(sealed[:0], c.in.nextNonce(), sealed, nil)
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
