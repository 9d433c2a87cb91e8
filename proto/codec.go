package proto

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"
)

// maxTrailing caps the bytes of unknown trailing elements, so that a corrupt record cannot cause unbounded recursion in
// the decoder.
const maxTrailing = 64 << 10

// encoder writes msgpack to memory. Its methods return no errors, because writes to a bytes.Buffer cannot fail.
type encoder struct {
	buf bytes.Buffer
	enc *msgpack.Encoder
}

var encoders = sync.Pool{New: func() any {
	e := &encoder{}
	e.enc = msgpack.NewEncoder(&e.buf)
	return e
}}

// maxPooledBytes is the largest buffer returned to the pool.
const maxPooledBytes = 16 << 10

func newEncoder() *encoder { return encoders.Get().(*encoder) }

// finish returns the encoded bytes. The encoder must not be used afterwards.
func (e *encoder) finish() []byte {
	if e.buf.Cap() > maxPooledBytes {
		return e.buf.Bytes()
	}
	encoded := bytes.Clone(e.buf.Bytes())
	e.buf.Reset()
	encoders.Put(e)
	return encoded
}

// newerElements holds trailing elements that a newer release added to a record. They are preserved verbatim.
type newerElements struct {
	count   int
	encoded []byte
}

// newRecord starts encoding a record. elements is the number of known fields, plus one for the schema number.
func newRecord(schema uint64, elements int, newer newerElements) *encoder {
	e := newEncoder()
	e.array(elements + newer.count)
	e.uint(schema)
	return e
}

func (e *encoder) array(n int)       { must(e.enc.EncodeArrayLen(n)) }
func (e *encoder) uint(n uint64)     { must(e.enc.EncodeUint(n)) }
func (e *encoder) version(v Version) { e.uint(uint64(v)) }
func (e *encoder) key(k Key)         { e.string(k.Wire()) }
func (e *encoder) string(s string)   { must(e.enc.EncodeString(s)) }
func (e *encoder) strings(all []string) {
	e.array(len(all))
	for _, s := range all {
		e.string(s)
	}
}
func (e *encoder) bytes(p []byte)         { must(e.enc.EncodeBytes(p)) }
func (e *encoder) bool(b bool)            { must(e.enc.EncodeBool(b)) }
func (e *encoder) nil()                   { must(e.enc.EncodeNil()) }
func (e *encoder) raw(p []byte)           { e.buf.Write(p) }
func (e *encoder) millis(d time.Duration) { e.uint(uint64(max(d, 0) / time.Millisecond)) }
func (e *encoder) time(t time.Time)       { e.uint(uint64(max(t.UnixMilli(), 0))) }

// deadline encodes an expiry time. The zero time means never.
func (e *encoder) deadline(t time.Time) {
	if t.IsZero() {
		t = time.UnixMilli(0)
	}
	e.time(t)
}

func must(err error) {
	if err != nil {
		panic("proto: writing to memory failed: " + err.Error())
	}
}

// decoder reads msgpack from memory. Errors are sticky: after the first, all methods return zero values, so callers can
// read every field and check err once.
type decoder struct {
	input []byte
	src   bytes.Reader // reads input
	dec   msgpack.Decoder
	err   error
	extra int // number of elements appended by a newer release
	// absent counts the trailing message fields that an older release omitted. See optionalUint.
	absent int
}

func newDecoder(p []byte) *decoder {
	d := &decoder{input: p}
	d.src.Reset(p)
	d.dec.Reset(&d.src)
	return d
}

func (d *decoder) fail(err error) {
	if d.err != nil || err == nil {
		return
	}
	if !errors.Is(err, ErrSchema) && !errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	d.err = err
}

// read calls a msgpack decoder method, or returns the zero value if an error has already occurred.
func read[T any](d *decoder, verb func() (T, error)) T {
	var zero T
	if d.err != nil {
		return zero
	}
	v, err := verb()
	if err != nil {
		d.fail(err)
		return zero
	}
	return v
}

func (d *decoder) uint() uint64   { return read(d, d.dec.DecodeUint64) }
func (d *decoder) string() string { return string(d.view()) }
func (d *decoder) bytes() []byte  { return bytes.Clone(d.view()) }
func (d *decoder) strings() []string {
	all := make([]string, d.array(0))
	for i := range all {
		all[i] = d.string()
	}
	return all
}
func (d *decoder) bool() bool { return read(d, d.dec.DecodeBool) }

// optionalUint reads a field that was appended to a message. It returns zero if the message ends before the field.
func (d *decoder) optionalUint() uint64 {
	if d.src.Len() == 0 {
		d.absent++
		return 0
	}
	return d.uint()
}

// view decodes a string or byte slice. The result aliases the input.
func (d *decoder) view() []byte {
	n := read(d, d.dec.DecodeBytesLen)
	if d.err != nil || n < 0 { // a negative length means nil
		return nil
	}
	if n > d.src.Len() {
		d.fail(fmt.Errorf("%w: %d bytes are claimed, %d remain", ErrCorrupt, n, d.src.Len()))
		return nil
	}
	end, _ := d.src.Seek(int64(n), io.SeekCurrent) // fails only for a negative position
	return d.input[int(end)-n : end]
}

// array decodes an array length. It fails if the length is below atLeast or exceeds the remaining input, since each
// element takes at least one byte.
func (d *decoder) array(atLeast int) int {
	n := read(d, d.dec.DecodeArrayLen)
	if d.err == nil && (n < atLeast || n > d.src.Len()) {
		d.fail(fmt.Errorf("%w: array of %d elements, at least %d expected, %d bytes remain",
			ErrCorrupt, n, atLeast, d.src.Len()))
		return 0
	}
	return n
}

func (d *decoder) version() Version {
	v := Version(d.uint())
	if v > MaxVersion {
		d.fail(fmt.Errorf("%w: version %d out of range", ErrCorrupt, uint64(v)))
		return 0
	}
	return v
}

// maxMillis limits decoded times to about 285 years, so that time.Time and time.Duration do not overflow.
const maxMillis = 9e12

func (d *decoder) millis() int64 {
	n := d.uint()
	if n > maxMillis {
		d.fail(fmt.Errorf("%w: %d ms is out of range", ErrCorrupt, n))
		return 0
	}
	return int64(n)
}

func (d *decoder) time() time.Time         { return time.UnixMilli(d.millis()) }
func (d *decoder) duration() time.Duration { return time.Duration(d.millis()) * time.Millisecond }

// deadline decodes an expiry time, returning the zero time for never.
func (d *decoder) deadline() time.Time {
	if ms := d.millis(); ms != 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}

// isNil reports whether the next element is nil and, if so, consumes it.
func (d *decoder) isNil() bool {
	if d.err != nil {
		return false
	}
	code, err := d.dec.PeekCode()
	if err != nil {
		d.fail(err)
		return false
	}
	const nilCode = 0xc0
	if code != nilCode {
		return false
	}
	d.fail(d.dec.DecodeNil())
	return true
}

// trailing reads n elements without decoding them, and returns their bytes.
func (d *decoder) trailing(n int) []byte {
	if n > 0 && d.src.Len() > maxTrailing {
		d.fail(fmt.Errorf("%w: more than %d bytes of unknown elements", ErrCorrupt, maxTrailing))
	}
	var kept []byte
	for ; n > 0 && d.err == nil; n-- {
		kept = append(kept, read(d, d.dec.DecodeRaw)...)
	}
	return kept
}

// skipNewer skips the elements appended by a newer release. elements is the array length, and known the number that
// this release expects; fewer is an error.
func (d *decoder) skipNewer(elements, known int) {
	if d.err == nil && elements < known {
		d.fail(fmt.Errorf("%w: %d elements, at least %d expected", ErrCorrupt, elements, known))
	}
	d.trailing(elements - known)
}

// list decodes an array of arrays, each with the given number of elements. Extra elements from newer releases are
// skipped.
func list[T any](d *decoder, elements int, read func(*decoder) T) []T {
	n := d.array(0)
	all := make([]T, 0, n)
	for range n {
		found := d.array(elements)
		all = append(all, read(d))
		d.trailing(found - elements)
	}
	return all
}

// openRecord starts decoding a record. schema and elements must match those passed to newRecord.
func openRecord(p []byte, schema uint64, elements int) *decoder {
	d := newDecoder(p)
	found := d.array(1)
	switch n := d.uint(); {
	case d.err != nil:
	case n == 0 || n > schema:
		d.fail(fmt.Errorf("%w: schema %d, this release reads up to %d", ErrSchema, n, schema))
	case found < elements:
		d.fail(fmt.Errorf("%w: record of %d elements, at least %d expected", ErrCorrupt, found, elements))
	}
	d.extra = found - elements
	return d
}

// newer returns the elements appended to the record by a newer release.
func (d *decoder) newer() newerElements {
	newer := newerElements{d.extra, d.trailing(d.extra)}
	d.extra = 0
	return newer
}

// closeRecord finishes decoding and returns record, or an error prefixed with name.
func closeRecord[T any](d *decoder, name string, record T) (T, error) {
	d.newer() // no-op if already called
	if err := d.expectEnd(); err != nil {
		var none T
		return none, fmt.Errorf("%s: %w", name, err)
	}
	return record, nil
}

func (d *decoder) key() Key {
	s := d.string()
	if d.err != nil {
		return Key{}
	}
	key, err := ParseKey(s)
	d.fail(err)
	return key
}

// expectEnd fails if any input remains.
func (d *decoder) expectEnd() error {
	if d.err == nil && d.src.Len() > 0 {
		d.fail(fmt.Errorf("%w: %d bytes after the end", ErrCorrupt, d.src.Len()))
	}
	return d.err
}
