package cluster

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/memberlist"
)

// The memberlist message types (first byte) that the guard must recognize. memberlist does not export them; see
// messageType in https://github.com/hashicorp/memberlist/blob/v0.7.0/net.go.
const (
	kindCompound   = 7
	kindUser       = 8 // followed by a bus message
	kindCompressed = 9
	kindEncrypted  = 10
	kindChecked    = 12 // followed by a 4-byte checksum and another message
	kindLabelled   = 244
)

// The message types of this package. memberlist never sees them.
const (
	kindBus     = 200 // the greeting of a bus connection
	kindStream  = 201 // the greeting of a stream
	kindMessage = 202 // a frame with a proto.Message
	kindPacket  = 203 // a frame with one of memberlist's packets
	kindPrivate = 204 // the greeting of a connection for private calls
)

// maxStreamBytes is the maximum size of an incoming TCP message.
const maxStreamBytes = 1 << 20

// memberlist logs these errors, and rejections matches their text to count the rejected messages.
var (
	errCompressed = errors.New("the message is compressed, which no node does")
	errTooLong    = errors.New("the message is too long for one of a node")
)

// guard encrypts and decrypts messages in memberlist's format, with the keys that are current at that moment. It is
// safe for concurrent use.
//
// It also rejects compressed messages before they reach memberlist, which decompresses them even with compression
// disabled and reads no other packets meanwhile. One packet can hold many of them, each expanding to 40 MiB. See
// handleCompressed in memberlist's net.go.
type guard struct {
	label []byte
	ring  *memberlist.Keyring

	mu      sync.Mutex             // guards ciphers
	ciphers map[string]cipher.AEAD // by key
}

func newGuard(label string, ring *memberlist.Keyring) *guard {
	return &guard{label: []byte(label), ring: ring, ciphers: map[string]cipher.AEAD{}}
}

// packet returns an error if p contains a compressed message. Packets that fail to decrypt are left for memberlist to
// reject.
func (g *guard) packet(p []byte) error {
	rest, label, err := memberlist.RemoveLabelHeaderFromPacket(p)
	if err == nil && label == string(g.label) && compressed(g.open(rest, g.label)) {
		return errCompressed
	}
	return nil
}

// withoutChecksum strips the checksum header, if any. Decryption has already verified the message's integrity.
func withoutChecksum(message []byte) []byte {
	if len(message) >= 5 && message[0] == kindChecked {
		return message[5:]
	}
	return message
}

// open decrypts a message as memberlist would. It returns nil if no key matches.
func (g *guard) open(p, authenticated []byte) []byte {
	if len(p) < sealOverhead {
		return nil
	}
	for _, key := range g.ring.GetKeys() {
		if plain, err := g.cipher(key).Open(nil, nil, p[1:], authenticated); err == nil {
			return plain
		}
	}
	return nil
}

// compressed reports whether a message, or any part of a compound message, is compressed. Nested compound messages,
// which klatch never sends, also count.
func compressed(message []byte) bool {
	message = withoutChecksum(message)
	if len(message) < 2 || message[0] != kindCompound {
		return len(message) > 0 && message[0] == kindCompressed
	}
	parts := int(message[1])
	if len(message) < 2+2*parts {
		return false
	}
	lengths, rest := message[2:2+2*parts], message[2+2*parts:]
	for ; len(lengths) > 0; lengths = lengths[2:] {
		length := int(binary.BigEndian.Uint16(lengths))
		if length > len(rest) {
			return false
		}
		if length > 0 && (rest[0] == kindCompressed || rest[0] == kindCompound) {
			return true
		}
		rest = rest[length:]
	}
	return false
}

// cipher returns the AEAD for a key of the ring. It is cached, because creating one costs more than encrypting a batch.
func (g *guard) cipher(key []byte) cipher.AEAD {
	g.mu.Lock()
	defer g.mu.Unlock()
	if known := g.ciphers[string(key)]; known != nil {
		return known
	}
	if len(g.ciphers) >= 2*maxKeys { // rotations have left removed keys behind
		clear(g.ciphers)
	}
	block, _ := aes.NewCipher(key)                 // the ring has validated the key
	aead, _ := cipher.NewGCMWithRandomNonce(block) // cannot fail for AES
	g.ciphers[string(key)] = aead
	return aead
}

// sealOverhead is the encryption overhead per message: memberlist's version byte, the nonce and the tag.
const sealOverhead = 1 + 12 + 16

// appendSealed encrypts a message of the given type and appends the result to dst. It is the inverse of open.
func (g *guard) appendSealed(dst []byte, kind byte, body, authenticated []byte) []byte {
	const version = 1
	message := append([]byte{kind}, body...)
	return g.cipher(g.ring.GetPrimaryKey()).Seal(append(dst, version), nil, message, authenticated)
}

// seal returns a frame: a message that is encrypted for a TCP connection.
func (g *guard) seal(kind byte, body []byte) []byte {
	header := binary.BigEndian.AppendUint32([]byte{kindEncrypted}, uint32(sealOverhead+1+len(body)))
	return g.appendSealed(header, kind, body, slices.Concat(header, g.label))
}

// sealPacket encrypts a bus message into a datagram.
func (g *guard) sealPacket(message []byte) []byte {
	return g.appendSealed(g.labelHeader(), kindUser, message, g.label)
}

// labelHeader returns the header that prefixes every datagram and TCP stream.
func (g *guard) labelHeader() []byte {
	return append([]byte{kindLabelled, byte(len(g.label))}, g.label...)
}

// An acceptFunc takes over a connection after its greeting, or returns false.
type acceptFunc func(net.Conn, greeting) bool

// guardedConn is a TCP connection as memberlist sees it. The first Read buffers one whole message, so that the guard
// can inspect it. If the message is a greeting, the connection goes to accept, and memberlist's Close does nothing.
type guardedConn struct {
	net.Conn
	guard  *guard
	accept acceptFunc  // nil if outbound
	held   atomic.Bool // accept has taken over the connection
	read   bool
	rest   bytes.Reader
	err    error
}

func (c *guardedConn) Read(p []byte) (int, error) {
	if !c.read {
		c.read = true
		message, plain, err := c.guard.stream(c.Conn)
		if accepted, ok := c.Conn.(*inbound); ok && plain != nil {
			accepted.Proven()
		}
		if hello, ok := decodeGreeting(plain); ok && c.accept != nil {
			// Show memberlist an EOF after the label, so that it closes the connection without logging.
			message = c.guard.labelHeader()
			err = io.EOF
			c.held.Store(c.accept(c.Conn, hello))
		}
		c.rest.Reset(message)
		c.err = err
	}
	if c.rest.Len() > 0 {
		return c.rest.Read(p)
	}
	if c.err != nil {
		return 0, c.err
	}
	return c.Conn.Read(p)
}

// Close implements net.Conn.
func (c *guardedConn) Close() error {
	if c.held.Load() {
		return nil
	}
	return c.Conn.Close()
}

// stream reads one message, including any cluster label, from a connection. plain is the plaintext, or nil if none of
// this node's keys decrypts the message. On a read error, stream returns the bytes read so far.
func (g *guard) stream(from io.Reader) (_, plain []byte, err error) {
	var message bytes.Buffer
	var last []byte
	// next reads n more bytes of the message and sets last to them. It returns false, and sets err, if there are fewer.
	next := func(n int) bool {
		begin := message.Len()
		_, err = io.CopyN(&message, from, int64(n))
		last = message.Bytes()[begin:]
		return err == nil
	}
	ok := next(1)
	if ok && last[0] == kindLabelled {
		ok = next(1) && next(int(last[0])) && next(1) // the label's length, the label, and the type
	}
	if !ok || last[0] != kindEncrypted || !next(4) { // memberlist rejects unencrypted messages
		return message.Bytes(), nil, err
	}
	authenticated := slices.Concat([]byte{kindEncrypted}, last, g.label)
	length := binary.BigEndian.Uint32(last)
	if length > maxStreamBytes {
		return nil, nil, fmt.Errorf("%w: %d bytes", errTooLong, length)
	}
	if !next(int(length)) {
		return message.Bytes(), nil, err
	}
	plain = g.open(last, authenticated)
	if compressed(plain) {
		return nil, nil, errCompressed
	}
	return message.Bytes(), plain, nil
}
