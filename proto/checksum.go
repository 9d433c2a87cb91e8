package proto

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// The last element of a stored record is a CRC-32C of the bytes before it, because a database may not check its pages.
// No other element is a msgpack extension.
//
// A node of 0.4.0 or earlier preserves that element when it rewrites a record, so the checksum is then wrong. The
// array's header tells the cases apart: such a node writes the shortest header, and a record with a valid checksum has
// the 32-bit form.
const (
	checksumType = 'k'
	sumBytes     = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // hardware-accelerated

// recordHeader is like array for a record, whose checksum counts as one more element.
func (c *Codec) recordHeader(n int) int {
	if c.decoding || !c.checked {
		return c.array(n, 1)
	}
	c.buf.WriteByte(msgpcode.Array32)
	c.buf.Write(binary.BigEndian.AppendUint32(c.buf.AvailableBuffer(), uint32(n+1)))
	return n
}

// appendChecksum ends an encoded record.
func (c *Codec) appendChecksum() {
	c.buf.Write([]byte{msgpcode.FixExt4, checksumType})
	sum := crc32.Checksum(c.buf.Bytes(), castagnoli)
	c.buf.Write(binary.BigEndian.AppendUint32(c.buf.AvailableBuffer(), sum))
}

// atChecksum reports whether the next element to decode is a checksum.
func (c *Codec) atChecksum() bool {
	return c.decoding && c.src.Len() == 2+sumBytes && c.input[len(c.input)-c.src.Len()] == msgpcode.FixExt4
}

// verifyChecksum returns ErrCorrupt if a record has a checksum that does not match.
func verifyChecksum(p []byte) error {
	if len(p) <= sumBytes || p[0] != msgpcode.Array32 {
		return nil
	}
	body, sum := p[:len(p)-sumBytes], p[len(p)-sumBytes:]
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(sum) {
		return fmt.Errorf("%w: its checksum does not match", ErrCorrupt)
	}
	return nil
}
