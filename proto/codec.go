package proto

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// A Codec either encodes or decodes msgpack in memory; below, "to code" means whichever of the two it does. Every type
// describes its format once, in a method named wire that passes a pointer to each field, in order, to a method of the
// codec. An encoder only reads through these pointers, so values can be shared while they are encoded. A decoder writes
// through them.
//
// Encoding cannot fail. Decoding errors are sticky: after the first, all fields decode as zero, so a wire method needs
// no error checks.
//
// The exported methods are for the packages that [Register] a kind of their own.
type Codec struct {
	decoding bool
	extra    int // remaining elements of a record beyond the required ones

	// For encoding.
	buf     bytes.Buffer
	enc     *msgpack.Encoder
	checked bool // the record gets a checksum

	// For decoding.
	input []byte
	src   bytes.Reader // reads input
	dec   msgpack.Decoder
	err   error
}

var encoders = sync.Pool{New: func() any {
	c := &Codec{}
	c.enc = msgpack.NewEncoder(&c.buf)
	return c
}}

// maxPooledBytes is the largest buffer returned to the pool.
const maxPooledBytes = 16 << 10

func newEncoder() *Codec { return encoders.Get().(*Codec) }

// finish returns the encoded bytes. The encoder must not be used afterwards.
func (c *Codec) finish() []byte {
	if c.buf.Cap() > maxPooledBytes {
		return c.buf.Bytes()
	}
	encoded := bytes.Clone(c.buf.Bytes())
	c.buf.Reset()
	encoders.Put(c)
	return encoded
}

func must(err error) {
	if err != nil {
		panic("proto: writing to memory failed: " + err.Error())
	}
}

func newDecoder(p []byte) *Codec {
	c := &Codec{}
	c.StartDecoding(p)
	return c
}

// StartDecoding makes c a decoder of p, for callers that read only the first fields of many records.
func (c *Codec) StartDecoding(p []byte) {
	c.decoding = true
	c.input = p
	c.err = nil
	c.src.Reset(p)
	c.dec.Reset(&c.src)
}

// Err returns the first decoding error.
func (c *Codec) Err() error { return c.err }

// fail records err, unless it is nil or another error came first.
func (c *Codec) fail(err error) {
	if c.err != nil || err == nil {
		return
	}
	if !errors.Is(err, ErrSchema) && !errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	c.err = err
}

// corrupt fails with ErrCorrupt and a description.
func (c *Codec) corrupt(format string, args ...any) { c.fail(fmt.Errorf(format, args...)) }

// expectEnd fails if any input remains, and returns the first decoding error.
func (c *Codec) expectEnd() error {
	if c.src.Len() > 0 {
		c.corrupt("%d bytes after the end", c.src.Len())
	}
	return c.err
}

// read calls a msgpack decoder method, or returns the zero value if an error has already occurred.
func read[T any](c *Codec, verb func() (T, error)) T {
	var zero T
	if c.err != nil {
		return zero
	}
	v, err := verb()
	if err != nil {
		c.fail(err)
		return zero
	}
	return v
}

// view decodes a string or byte slice. The result aliases the input.
func (c *Codec) view() []byte {
	n := read(c, c.dec.DecodeBytesLen)
	if c.err != nil || n < 0 { // a negative length means nil
		return nil
	}
	if n > c.src.Len() {
		c.corrupt("%d bytes are claimed, %d remain", n, c.src.Len())
		return nil
	}
	end, _ := c.src.Seek(int64(n), io.SeekCurrent) // fails only for a negative position
	return c.input[int(end)-n : end]
}

// maxTrailing caps the bytes of unknown trailing elements, so that a corrupt record cannot cause unbounded recursion in
// the decoder.
const maxTrailing = 64 << 10

// trailing reads n elements without decoding them, and returns their bytes.
func (c *Codec) trailing(n int) []byte {
	if n <= 0 || c.err != nil {
		return nil
	}
	rest := c.input[len(c.input)-c.src.Len():]
	limited := msgpack.NewDecoder(bytes.NewReader(rest[:min(len(rest), maxTrailing)]))
	var kept []byte
	for ; n > 0 && c.err == nil; n-- {
		kept = append(kept, read(c, limited.DecodeRaw)...)
	}
	_, _ = c.src.Seek(int64(len(kept)), io.SeekCurrent) // fails only for a negative position
	return kept
}

// Uint codes an unsigned integer.
func (c *Codec) Uint(n *uint64) {
	if c.decoding {
		*n = read(c, c.dec.DecodeUint64)
	} else {
		must(c.enc.EncodeUint(*n))
	}
}

// Bool codes a boolean.
func (c *Codec) Bool(b *bool) {
	if c.decoding {
		*b = read(c, c.dec.DecodeBool)
	} else {
		must(c.enc.EncodeBool(*b))
	}
}

// String codes a string.
func (c *Codec) String(s *string) {
	if c.decoding {
		*s = string(c.view())
	} else {
		must(c.enc.EncodeString(*s))
	}
}

// Bytes codes a byte slice. A decoded one does not alias the input.
func (c *Codec) Bytes(p *[]byte) {
	if c.decoding {
		*p = bytes.Clone(c.view())
	} else {
		must(c.enc.EncodeBytes(*p))
	}
}

// set stores a decoded value in a field. An encoder leaves the field alone.
func set[T any](c *Codec, field *T, value T) {
	if c.decoding {
		*field = value
	}
}

// Clamped codes an integer of any type. A value above limit decodes as limit.
func Clamped[T ~uint8 | ~uint32 | ~int](c *Codec, field *T, limit T) {
	n := uint64(*field)
	c.Uint(&n)
	set(c, field, T(min(n, uint64(limit))))
}

// bounded encodes n and returns it, or returns the decoded number. A decoded number above limit is an error.
func (c *Codec) bounded(what string, n, limit uint64) uint64 {
	c.Uint(&n)
	if c.decoding && n > limit {
		c.corrupt("%s %d is out of range", what, n)
		return 0
	}
	return n
}

// Version codes a version.
func (c *Codec) Version(v *Version) {
	set(c, v, Version(c.bounded("version", uint64(*v), uint64(MaxVersion))))
}

// maxMillis limits decoded times to about 285 years, so that time.Time and time.Duration do not overflow.
const maxMillis = 9e12

// millis is like bounded for a number of milliseconds. A negative one is encoded as 0.
func (c *Codec) millis(ms int64) int64 {
	return int64(c.bounded("time in ms", uint64(max(ms, 0)), maxMillis))
}

// Duration codes a duration, with millisecond precision.
func (c *Codec) Duration(d *time.Duration) {
	set(c, d, time.Duration(c.millis(d.Milliseconds()))*time.Millisecond)
}

// Time codes a time, with millisecond precision.
func (c *Codec) Time(t *time.Time) { set(c, t, time.UnixMilli(c.millis(t.UnixMilli()))) }

// Deadline codes an expiry time. The zero time means never, and is encoded as 0.
func (c *Codec) Deadline(t *time.Time) {
	if ms := c.millis(t.UnixMilli()); ms != 0 {
		set(c, t, time.UnixMilli(ms))
	}
}

func (c *Codec) key(k *Key) {
	if !c.decoding {
		must(c.enc.EncodeString(k.Wire()))
		return
	}
	key, err := ParseKey(string(c.view()))
	c.fail(err)
	*k = key
}

// null reports whether a value is absent, which is encoded as nil. If it is not, the caller codes the value.
func (c *Codec) null(absent bool) bool {
	if !c.decoding {
		if absent {
			must(c.enc.EncodeNil())
		}
		return absent
	}
	if read(c, c.dec.PeekCode) != msgpcode.Nil {
		return false
	}
	c.fail(c.dec.DecodeNil())
	return true
}

// array encodes the array length n and returns it, or returns the decoded length. A decoded length is an error if it
// is below atLeast or exceeds the remaining input, since each element takes at least one byte.
func (c *Codec) array(n, atLeast int) int {
	if !c.decoding {
		must(c.enc.EncodeArrayLen(n))
		return n
	}
	n = read(c, c.dec.DecodeArrayLen)
	if c.err == nil && (n < atLeast || n > c.src.Len()) {
		c.corrupt("array of %d elements, at least %d expected, %d bytes remain", n, atLeast, c.src.Len())
		return 0
	}
	return n
}

// groups is like array for a flat array that holds n groups of width elements. It returns the number of groups.
func (c *Codec) groups(n, width int) int {
	elements := c.array(n*width, 0)
	if elements%width != 0 {
		c.corrupt("array of %d elements, a multiple of %d expected", elements, width)
	}
	return elements / width
}

// List codes a slice as a flat array, in which each item takes width elements.
func List[T any](c *Codec, all *[]T, width int, item func(*Codec, *T)) {
	if n := c.groups(len(*all), width); c.decoding {
		*all = make([]T, n)
	}
	for i := 0; i < len(*all) && c.err == nil; i++ {
		item(c, &(*all)[i])
	}
}

// Tuples codes a slice as an array of arrays, each with the given number of elements. Extra elements from newer
// releases are skipped.
func Tuples[T any](c *Codec, all *[]T, elements int, item func(*Codec, *T)) {
	List(c, all, 1, func(c *Codec, one *T) {
		found := c.array(elements, elements)
		item(c, one)
		c.trailing(found - elements)
	})
}

func (c *Codec) strings(all *[]string) { List(c, all, 1, (*Codec).String) }

// optional codes a pointer to a struct, as nil or as an array of exactly the given number of elements. If it returns
// true, the pointer is set, and the caller must code the elements.
func optional[T any](c *Codec, field **T, elements int) bool {
	if c.null(*field == nil) {
		return false
	}
	if n := c.array(elements, elements); n != elements {
		c.corrupt("array of %d elements, %d expected", n, elements)
	}
	if c.decoding {
		*field = new(T)
	}
	return true
}

// Header codes h as an array of arrays, each holding a field name followed by its values.
func (c *Codec) Header(h *map[string][]string) {
	var fields [][]string
	for _, name := range slices.Sorted(maps.Keys(*h)) {
		fields = append(fields, append([]string{name}, (*h)[name]...))
	}
	List(c, &fields, 1, (*Codec).strings)
	if !c.decoding {
		return
	}
	*h = make(map[string][]string, len(fields))
	for _, field := range fields {
		if len(field) == 0 {
			c.corrupt("header field without a name")
			return
		}
		(*h)[field[0]] = field[1:]
	}
}
