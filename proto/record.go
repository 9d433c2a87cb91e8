package proto

import "fmt"

// EncodeRecord returns the encoding of the record whose format is wire, with its checksum. payload is the size of its
// large fields, for which space is reserved in advance.
func EncodeRecord(wire func(*Codec), payload int) []byte { return encode(wire, payload, true) }

// encodeUnchecked is like EncodeRecord for a format that has no checksum, because it is gossiped or wraps a record.
func encodeUnchecked(wire func(*Codec), payload int) []byte { return encode(wire, payload, false) }

func encode(wire func(*Codec), payload int, checked bool) []byte {
	c := newEncoder()
	c.checked = checked
	c.buf.Grow(payload + 1024) // 1 KiB for the other fields
	wire(c)
	if checked {
		c.appendChecksum()
	}
	return c.finish()
}

// DecodeRecord decodes the record whose format is wire. Errors are prefixed with name.
func DecodeRecord[T any](p []byte, name string, wire func(*T, *Codec)) (*T, error) {
	record := new(T)
	if err := DecodeInto(record, p, name, wire); err != nil {
		return nil, err
	}
	return record, nil
}

// DecodeInto is like DecodeRecord, for a zero record that the caller has allocated.
func DecodeInto[T any](record *T, p []byte, name string, wire func(*T, *Codec)) error {
	if err := verifyChecksum(p); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	c := newDecoder(p)
	wire(record, c)
	c.skipRest()
	if err := c.expectEnd(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// skipRest skips the elements of a record that wire has not read.
func (c *Codec) skipRest() {
	if c.extra == 1 && c.atChecksum() { // the usual case, which needs no decoder
		c.src.Reset(nil)
		return
	}
	c.trailing(c.extra)
}

// byValue dereferences the result of DecodeRecord.
func byValue[T any](record *T, err error) (T, error) {
	if err != nil {
		var zero T
		return zero, err
	}
	return *record, nil
}

// Record codes the start of a record. required is the number of elements that every record has, including the
// schema number. extra is the number that an encoder adds to these; see [Codec.Newer].
func (c *Codec) Record(schema uint64, required, extra int) {
	elements, found := c.recordHeader(required+extra), schema
	c.Uint(&found)
	switch {
	case found == 0 || found > schema:
		c.fail(fmt.Errorf("%w: schema %d, this release reads up to %d", ErrSchema, found, schema))
	case elements < required:
		c.corrupt("record of %d elements, at least %d expected", elements, required)
	}
	c.extra = elements - required
}

// Appended reports whether a record has n more elements, which the records of an earlier release lack. If so, the
// caller must code them. An encoder counts them in the extra elements of [Codec.Record].
func (c *Codec) Appended(n int) bool {
	if c.extra < n || c.atChecksum() {
		return false
	}
	c.extra -= n
	return true
}

// NewerElements holds trailing elements that a newer release added to a record. They are preserved verbatim. Few
// records have any, so records hold a pointer, which is usually nil.
type NewerElements struct {
	count   int
	encoded []byte
}

// Len returns the number of elements. n may be nil.
func (n *NewerElements) Len() int {
	if n == nil {
		return 0
	}
	return n.count
}

// Newer codes the end of a record that preserves the elements of newer releases.
func (c *Codec) Newer(n **NewerElements) {
	if !c.decoding {
		if *n != nil {
			c.buf.Write((*n).encoded)
		}
		return
	}
	var kept NewerElements
	for ; c.extra > 0 && c.err == nil && !c.atChecksum(); c.extra-- {
		kept.count++
		kept.encoded = append(kept.encoded, c.trailing(1)...)
		if len(kept.encoded) > maxTrailing {
			c.corrupt("over %d bytes of unknown elements", maxTrailing)
		}
	}
	if kept.count > 0 {
		*n = new(kept)
	}
}
