package node

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

// wiretap is a memberlist transport that decrypts and records all its traffic.
type wiretap struct {
	memberlist.Transport
	key      []byte
	evidence *evidence
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	stop     chan struct{}
	running  sync.WaitGroup
	unread   atomic.Int64 // payloads that could not be decrypted
}

func tap(t *testing.T, key []byte, found *evidence) *wiretap {
	t.Helper()
	network, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{"127.0.0.1"}, Logger: zap.NewStdLog(zap.NewNop()),
	})
	if err != nil {
		t.Fatal(err)
	}
	w := &wiretap{
		Transport: network, key: key, evidence: found, packets: make(chan *memberlist.Packet),
		streams: make(chan net.Conn), stop: make(chan struct{}),
	}
	w.running.Go(func() {
		for {
			select {
			case p := <-network.PacketCh():
				w.packet(p.Buf)
				select {
				case w.packets <- p:
				case <-w.stop:
					return
				}
			case c := <-network.StreamCh():
				select {
				case w.streams <- w.record(c):
				case <-w.stop:
					return
				}
			case <-w.stop:
				return
			}
		}
	})
	return w
}

func (w *wiretap) PacketCh() <-chan *memberlist.Packet { return w.packets }
func (w *wiretap) StreamCh() <-chan net.Conn           { return w.streams }

func (w *wiretap) WriteTo(b []byte, to string) (time.Time, error) {
	w.packet(b)
	return w.Transport.WriteTo(b, to)
}

func (w *wiretap) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	c, err := w.Transport.DialTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	return w.record(c), nil
}

func (w *wiretap) Shutdown() error {
	err := w.Transport.Shutdown() // waits until its last packet and connection have been taken
	close(w.stop)
	w.running.Wait()
	return err
}

func (w *wiretap) packet(b []byte) {
	sealed, label, err := memberlist.RemoveLabelHeaderFromPacket(slices.Clone(b))
	if err == nil {
		w.open(sealed, []byte(label))
	}
}

// open decrypts a memberlist payload and records and returns the plaintext.
func (w *wiretap) open(sealed, authenticated []byte) []byte {
	plain, err := decrypt(w.key, sealed, authenticated)
	if err != nil {
		w.unread.Add(1)
		return nil
	}
	w.evidence.add("gossip", plain)
	return plain
}

// decrypt decrypts a payload, which consists of a version byte, a 12-byte nonce and the AES-GCM ciphertext.
func decrypt(key, sealed, authenticated []byte) ([]byte, error) {
	const nonceAt, textAt = 1, 13
	if len(sealed) < textAt {
		return nil, fmt.Errorf("a payload of %d bytes", len(sealed))
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		return nil, err
	}
	return gcm.Open(nil, sealed[nonceAt:textAt], sealed[textAt:], authenticated)
}

// record wraps c to capture both directions, and adds the data to the evidence.
func (w *wiretap) record(c net.Conn) net.Conn { return &tapped{Conn: c, tap: w} }

type tapped struct {
	net.Conn
	tap  *wiretap
	once sync.Once

	mu       sync.Mutex // guards the fields below
	in, out  bytes.Buffer
	recorded int // bytes of in, after its label
}

func (c *tapped) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in.Write(p[:n])
	if in, label, _ := memberlist.RemoveLabelHeaderFromPacket(c.in.Bytes()); label != "" { // the bus stays open
		rest, _ := c.tap.messages(in[c.recorded:], []byte(label))
		c.recorded = len(in) - len(rest)
	}
	return n, err
}

func (c *tapped) Write(p []byte) (int, error) {
	c.mu.Lock()
	c.out.Write(p)
	c.mu.Unlock()
	return c.Conn.Write(p)
}

func (c *tapped) Close() error {
	c.once.Do(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		// The dialer sends the label first. It is the additional authenticated data for both directions.
		in, inLabel, _ := memberlist.RemoveLabelHeaderFromPacket(c.in.Bytes())
		out, outLabel, _ := memberlist.RemoveLabelHeaderFromPacket(c.out.Bytes())
		if outLabel != "" {
			in, out = out, in // the dialer's direction first
		}
		label := []byte(inLabel + outLabel)
		if _, ok := c.tap.messages(in[c.recorded:], label); ok {
			c.tap.messages(out, label)
		} else {
			c.tap.evidence.add("gossip", slices.Concat(in, out))
		}
	})
	return c.Conn.Close()
}

// messages records all messages in a stream. Each consists of a type byte, a four-byte length and a payload. It
// returns false at the greeting of a replica stream, after which the gossip key decrypts nothing.
func (w *wiretap) messages(b, label []byte) (rest []byte, ok bool) {
	const head, streamGreeting = 5, "\xc9"
	for len(b) > head {
		end := head + int(binary.BigEndian.Uint32(b[1:head]))
		if end > len(b) {
			break // truncated stream
		}
		if bytes.HasPrefix(w.open(b[head:end], slices.Concat(b[:head], label)), []byte(streamGreeting)) {
			return b, false
		}
		b = b[end:]
	}
	return b, true
}
