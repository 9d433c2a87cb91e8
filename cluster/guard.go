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

// The memberlist message types (first byte) that the guard must recognize.
const (
	kindCompound   = 7
	kindUser       = 8 // followed by a bus message
	kindCompressed = 9
	kindEncrypted  = 10
	kindChecked    = 12 // followed by a 4-byte checksum and another message
	kindLabelled   = 244
)

// The types of the greetings that open a liveness connection and a stream. memberlist never sees them.
const (
	kindLiveness = 200
	kindStream   = 201
)

// maxStreamBytes is the maximum size of an incoming TCP message. It exceeds the largest reply.
const maxStreamBytes = 1 << 20

// memberlist logs these errors, and rejections matches their text to count the rejected messages.
var (
	errCompressed = errors.New("the message is compressed, which no node does")
	errTooLong    = errors.New("the message is too long for one of a node")
)

// guard rejects compressed messages before they reach memberlist, which decompresses them even with compression
// disabled and reads no other packets meanwhile. One packet can hold many compressed messages, each expanding to 40
// MiB. A guard is not safe for concurrent use.
type guard struct {
	label []byte
	ring  *memberlist.Keyring

	ciphers map[string]cipher.AEAD // by key
	plain   []byte                 // plaintext buffer
}

func newGuard(label string, ring *memberlist.Keyring) *guard {
	return &guard{label: []byte(label), ring: ring, ciphers: map[string]cipher.AEAD{}}
}

func (c *Cluster) newGuard() *guard { return newGuard(c.opts.Label, c.keyring) }

// packet returns an error if p contains a compressed message. If p is a bus message, packet returns its plaintext,
// which is valid until the next call. Packets that fail to decrypt are left for memberlist to reject.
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

// cipher returns the AEAD for key. It is cached, because creating one costs more than encrypting a datagram.
func (g *guard) cipher(key []byte) (cipher.AEAD, error) {
	if known := g.ciphers[string(key)]; known != nil {
		return known, nil
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	if len(g.ciphers) >= 2*maxKeys { // rotations have left removed keys behind
		clear(g.ciphers)
	}
	g.ciphers[string(key)], err = cipher.NewGCMWithRandomNonce(block)
	return g.ciphers[string(key)], err
}

// sealOverhead is the encryption overhead per message: memberlist's version byte, the nonce and the tag.
const sealOverhead = 1 + 12 + 16

// appendSealed encrypts message and appends the result to dst. It is the inverse of open.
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

// packetSealer returns a function that encrypts a bus message into a datagram. The function is safe for concurrent use.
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

// labelHeader returns the header that prefixes every datagram and TCP stream.
func (g *guard) labelHeader() []byte {
	return append([]byte{kindLabelled, byte(len(g.label))}, g.label...)
}

// guardedConn is a TCP connection carrying one message, which it buffers in full before memberlist sees any of it.
type guardedConn struct {
	net.Conn
	guard  *guard
	proven func()                        // called once a message has been authenticated
	hold   func(net.Conn, greeting) bool // takes over after a greeting; nil if outbound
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
			// Show memberlist an EOF after the label, so that it closes the connection without logging.
			message = c.guard.labelHeader()
			err = io.EOF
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

// stream reads one message, including any cluster label, from a connection. plain is the plaintext, valid until the
// next call, or nil if none of this node's keys decrypts the message. On a read error, stream returns the bytes read so
// far.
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
