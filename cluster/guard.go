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

// These are the types of memberlist's messages that the guard must recognise, by their first byte.
const (
	kindCompound   = 7
	kindUser       = 8 // a message of the bus follows
	kindCompressed = 9
	kindEncrypted  = 10
	kindChecked    = 12 // a checksum of four bytes and another message follow
	kindLabelled   = 244
)

// kindLiveness is the type of the message that begins a lifeline. memberlist never sees this message.
const kindLiveness = 200

// maxStreamBytes is the size of the largest message that this node accepts by TCP. It is larger than the largest reply.
const maxStreamBytes = 1 << 20

// memberlist writes the text of these errors to its log. rejectLines lists the same text, so that the refused messages
// are counted.
var (
	errCompressed = errors.New("the message is compressed, which no node does")
	errTooLong    = errors.New("the message is too long for one of a node")
)

// guard refuses compressed messages before memberlist gets them. memberlist unpacks compressed messages even if compression
// is off, and reads no other packet during this time. One packet may contain many compressed messages, and each may unpack
// to 40 MiB. Use a guard in one goroutine only.
type guard struct {
	label []byte
	ring  *memberlist.Keyring

	ciphers map[string]cipher.AEAD // by key
	plain   []byte                 // buffer for messages that are not encrypted
}

func newGuard(label string, ring *memberlist.Keyring) *guard {
	return &guard{label: []byte(label), ring: ring, ciphers: map[string]cipher.AEAD{}}
}

// packet returns an error for a packet that contains a compressed message. If the packet is a message of the bus, packet returns this
// message, which is valid until the next call. It returns no error for packets that it cannot decrypt, because memberlist refuses
// them itself.
func (g *guard) packet(p []byte) (busMessage []byte, err error) {
	rest, label, err := memberlist.RemoveLabelHeaderFromPacket(p)
	if err != nil || label != string(g.label) {
		return nil, nil
	}
	plain := g.open(rest, g.label)
	if compressed(plain) {
		return nil, errCompressed
	}
	if message := withoutChecksum(plain); len(message) > 1 && message[0] == kindUser {
		return message[1:], nil
	}
	return nil, nil
}

// withoutChecksum removes the checksum from a message that has one. The decryption has already shown that no byte has changed.
func withoutChecksum(message []byte) []byte {
	if len(message) >= 5 && message[0] == kindChecked {
		return message[5:]
	}
	return message
}

// open decrypts a message as memberlist would. It returns nil if no key fits.
func (g *guard) open(p, authenticated []byte) []byte {
	if len(p) < sealOverhead {
		return nil
	}
	for _, key := range g.ring.GetKeys() {
		sealed, err := g.cipher(key)
		if err != nil {
			continue
		}
		if plain, err := sealed.Open(g.plain[:0], nil, p[1:], authenticated); err == nil {
			g.plain = plain
			return plain
		}
	}
	return nil
}

// compressed reports whether a message, or a part of a compound message, is compressed. It also reports true if a part is a
// compound message itself, because klatch nodes never send this.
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

// cipher returns the cipher for a key. It is kept, because making it costs more than encrypting a datagram.
func (g *guard) cipher(key []byte) (cipher.AEAD, error) {
	if known := g.ciphers[string(key)]; known != nil {
		return known, nil
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	g.ciphers[string(key)], err = cipher.NewGCMWithRandomNonce(block)
	return g.ciphers[string(key)], err
}

// sealOverhead is what the encryption adds to a message: memberlist's version of the encryption, the nonce and the tag.
const sealOverhead = 1 + 12 + 16

// appendSealed encrypts a message in the way that open expects, and appends it to dst.
func (g *guard) appendSealed(dst, message, authenticated []byte) ([]byte, error) {
	sealed, err := g.cipher(g.ring.GetPrimaryKey())
	if err != nil {
		return nil, err
	}
	const version = 1
	return sealed.Seal(append(dst, version), nil, message, authenticated), nil
}

// seal encrypts a message for a TCP connection.
func (g *guard) seal(message []byte) ([]byte, error) {
	header := binary.BigEndian.AppendUint32([]byte{kindEncrypted}, uint32(sealOverhead+len(message)))
	return g.appendSealed(append(g.labelHeader(), header...), message, slices.Concat(header, g.label))
}

// packetSealer returns a function that makes the datagram for a message of the bus. The function is safe for concurrent use.
func packetSealer(label string, ring *memberlist.Keyring) func(message []byte) ([]byte, error) {
	var mu sync.Mutex // guards g
	g := newGuard(label, ring)
	return func(message []byte) ([]byte, error) {
		mu.Lock()
		defer mu.Unlock()
		g.plain = append(append(g.plain[:0], kindUser), message...)
		return g.appendSealed(g.labelHeader(), g.plain, g.label)
	}
}

// labelHeader returns the bytes with which each datagram and TCP connection of a member begins.
func (g *guard) labelHeader() []byte {
	return append([]byte{kindLabelled, byte(len(g.label))}, g.label...)
}

// guardedConn is a TCP connection that carries one message. It reads the whole message before memberlist sees any of it.
type guardedConn struct {
	net.Conn
	guard  *guard
	proven func()                        // called after a member's message
	hold   func(net.Conn, greeting) bool // takes over a connection that is a lifeline; nil for the connections that this node opens
	held   atomic.Bool                   // hold has taken over the connection
	read   bool
	rest   bytes.Reader
	err    error
}

func (c *guardedConn) Read(p []byte) (int, error) {
	if !c.read {
		c.read = true
		message, plain, err := c.guard.stream(c.Conn)
		if plain != nil {
			c.proven()
		}
		if hello, ok := decodeGreeting(plain); ok && c.hold != nil {
			// memberlist sees a connection that ends after its label. It closes such a connection without a log line.
			message, err = c.guard.labelHeader(), io.EOF
			c.held.Store(c.hold(c.Conn, hello))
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

// stream reads one message from a connection, including the cluster label if there is one. plain is the
// decrypted message. It is nil if the message was not encrypted with one of this node's keys. It is valid until the next call. If
// reading fails, stream returns the bytes that have arrived.
func (g *guard) stream(from io.Reader) (_, plain []byte, _ error) {
	var message bytes.Buffer
	next := func(n int) ([]byte, error) {
		begin := message.Len()
		_, err := io.CopyN(&message, from, int64(n))
		return message.Bytes()[begin:], err
	}
	kind, err := next(1)
	if err == nil && kind[0] == kindLabelled {
		var length []byte
		if length, err = next(1); err == nil {
			if _, err = next(int(length[0])); err == nil {
				kind, err = next(1)
			}
		}
	}
	if err != nil {
		return message.Bytes(), nil, err
	}
	if kind[0] != kindEncrypted { // memberlist refuses a message that is not encrypted
		return message.Bytes(), nil, nil
	}
	header := message.Len() - 1
	size, err := next(4)
	if err != nil {
		return message.Bytes(), nil, err
	}
	length := binary.BigEndian.Uint32(size)
	if length > maxStreamBytes {
		return nil, nil, fmt.Errorf("%w: %d bytes", errTooLong, length)
	}
	sealed, err := next(int(length))
	if err != nil {
		return message.Bytes(), nil, err
	}
	authenticated := append(bytes.Clone(message.Bytes()[header:header+5]), g.label...)
	plain = g.open(sealed, authenticated)
	if compressed(plain) {
		return nil, nil, errCompressed
	}
	return message.Bytes(), plain, nil
}
