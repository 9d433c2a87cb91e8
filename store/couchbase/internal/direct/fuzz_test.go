package direct

import (
	"bufio"
	"bytes"
	"testing"

	"github.com/couchbase/gocbcore/v10/memd"
)

// FuzzReceive checks that no response makes the codec panic.
func FuzzReceive(f *testing.F) {
	for _, keyBytes := range []byte{0, 2, 200} {
		f.Add([]byte{0: 0x81, 3: keyBytes, 4: 1, 11: 4, 27: 0})
		f.Add([]byte{0: 0x18, 2: keyBytes, 11: 4, 27: 0})
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		c := &Conn{reader: bufio.NewReader(bytes.NewReader(stream))}
		c.codec = memd.NewConn(bufio.NewReadWriter(c.reader, nil))
		for _, feature := range features {
			c.codec.EnableFeature(feature)
		}
		if response, err := c.Receive(t.Context()); err == nil && response.Status != memd.StatusSuccess {
			t.Errorf("Receive() = nil for status %v, want an error", response.Status)
		}
	})
}
