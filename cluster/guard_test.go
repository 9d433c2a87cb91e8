package cluster

import (
	"bytes"
	"compress/lzw"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"net"
	"testing"

	"klatch/internal/testkit"
	"klatch/proto"
)

// packed returns message in memberlist's compressed format, a map with the keys Algo and Buf.
func packed(t *testing.T, message []byte) []byte {
	t.Helper()
	var small bytes.Buffer
	w := lzw.NewWriter(&small, lzw.LSB, 8)
	if _, err := w.Write(message); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	p := append([]byte{kindCompressed, 0x82, 0xa4}, "Algo\x00\xa3Buf\xda"...)
	p = binary.BigEndian.AppendUint16(p, uint16(small.Len()))
	return append(p, small.Bytes()...)
}

func compound(parts ...[]byte) []byte {
	p := []byte{kindCompound, byte(len(parts))}
	for _, part := range parts {
		p = binary.BigEndian.AppendUint16(p, uint16(len(part)))
	}
	return append(p, bytes.Join(parts, nil)...)
}

// sealed encrypts a message as a member would.
func sealed(t testing.TB, key, message, authenticated []byte) []byte {
	t.Helper()
	block, err := aes.NewCipher(key)
	if err != nil {
		t.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	nonce := make([]byte, 12)
	return append(append([]byte{1}, nonce...), gcm.Seal(nil, nonce, message, authenticated)...)
}

// Compressed messages must be rejected even if encrypted with the cluster's key. Without the guard, memberlist would
// decompress them.
func TestGuardRejectsCompressedMessages(t *testing.T) {
	key := bytes.Repeat([]byte{7}, 32)
	n := startNode(t, "a", func(o *setup) { o.Keys = [][]byte{key} })
	label := append([]byte{kindLabelled, byte(len(defaultLabel))}, defaultLabel...)
	user := func(id string) []byte {
		message, _ := proto.PackBatch(proto.Sender{Node: "b", Incarnation: 2}, 1,
			[][]byte{proto.EncodeNotification(invalidate(id))}, false, maxBatchBytes)
		return append([]byte{8}, message...)
	}
	udp, err := net.Dial("udp", n.address())
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	refused := func() uint64 { return n.Stats().Rejected[rejectUnreadable] }
	for name, message := range map[string][]byte{
		"packed":                 packed(t, user("packed")),
		"packed twice":           packed(t, packed(t, user("twice"))),
		"a part that is packed":  compound(user("beside"), packed(t, user("part"))),
		"parts of parts":         compound(compound(packed(t, user("deep")))),
		"packed behind checksum": append([]byte{kindChecked, 0, 0, 0, 0}, packed(t, user("checked"))...),
	} {
		before := refused()
		packet := append(bytes.Clone(label), sealed(t, key, message, []byte(defaultLabel))...)
		if _, err := udp.Write(packet); err != nil {
			t.Fatal(err)
		}
		testkit.WaitFor(t, maxWait, name+" is refused as a packet", func() bool { return refused() > before })

		before = refused()
		tcp, err := net.Dial("tcp", n.address())
		if err != nil {
			t.Fatal(err)
		}
		header := binary.BigEndian.AppendUint32([]byte{kindEncrypted}, uint32(len(sealed(t, key, message, nil))))
		stream := append(append(bytes.Clone(label), header...),
			sealed(t, key, message, append(bytes.Clone(header), defaultLabel...))...)
		if _, err := tcp.Write(stream); err != nil {
			t.Fatal(err)
		}
		testkit.WaitFor(t, maxWait, name+" is refused as a stream", func() bool { return refused() > before })
		tcp.Close()
	}
	// Control: the same packet is accepted uncompressed, so the others were not rejected for their encryption or
	// format.
	plain := append(bytes.Clone(label), sealed(t, key, user("plain"), []byte(defaultLabel))...)
	if _, err := udp.Write(plain); err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, maxWait, "the uncompressed packet is applied", func() bool { return n.received("b", "plain") })
	n.recorder.mu.Lock()
	defer n.recorder.mu.Unlock()
	if len(n.applied) != 1 {
		t.Errorf("applied %v, want only the uncompressed packet", n.applied)
	}
}

// The header alone must be enough to reject an oversized message.
func TestGuardRejectsOversizedStream(t *testing.T) {
	n := startNode(t, "a", func(o *setup) { o.Keys = [][]byte{bytes.Repeat([]byte{7}, 32)} })
	tcp, err := net.Dial("tcp", n.address())
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	label := append([]byte{kindLabelled, byte(len(defaultLabel))}, defaultLabel...)
	if _, err := tcp.Write(binary.BigEndian.AppendUint32(append(label, kindEncrypted), maxStreamBytes+1)); err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, maxWait, "the message is refused before all of it has arrived", func() bool {
		return n.Stats().Rejected[rejectUnreadable] > 0
	})
}

// A member must be able to join while twice the limit of idle, unauthenticated connections are open.
func TestJoinSucceedsDespiteIdleConnections(t *testing.T) {
	a, b := startNode(t, "a", nil), startNode(t, "b", nil)
	for range 2 * maxUnproven {
		tcp, err := net.Dial("tcp", a.address())
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
	}
	if joined, err := b.Join(t.Context(), a.address()); joined != 1 || err != nil {
		t.Errorf("Join() = %d, %v, want 1, nil", joined, err)
	}
}

// BenchmarkGuard measures checking a full packet. For comparison, receiving one takes about 50 µs.
func BenchmarkGuard(b *testing.B) {
	key := bytes.Repeat([]byte{7}, 32)
	ring, err := newKeyring([][]byte{key})
	if err != nil {
		b.Fatal(err)
	}
	g := newGuard(defaultLabel, ring)
	label := append([]byte{kindLabelled, byte(len(defaultLabel))}, defaultLabel...)
	packet := append(label, sealed(b, key, make([]byte, probePadding), []byte(defaultLabel))...)
	b.ReportAllocs()
	for b.Loop() {
		if err := g.packet(packet); err != nil {
			b.Fatal(err)
		}
	}
}

func TestGuardBoundsCachedCiphers(t *testing.T) {
	g := newGuard(defaultLabel, nil)
	for i := range byte(100) {
		g.cipher(bytes.Repeat([]byte{i}, 32))
	}
	if got, want := len(g.ciphers), 2*maxKeys; got > want {
		t.Errorf("cached ciphers after 100 keys = %d, want at most %d", got, want)
	}
}
