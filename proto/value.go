package proto

import (
	"math"
	"slices"
	"time"
)

const (
	valueSchema = 1
	valueFields = 13
)

// Value is the record of a Redis key, or its tombstone.
type Value struct {
	Version Version // of the last write
	Writer  uint64  // incarnation of the last writer
	Writes  []Write // latest write of up to MaxWrites nodes, newest last

	Name    string    // the Redis key; the record's key holds only its hash. Empty in a tombstone
	Type    ValueType // zero for a tombstone
	Paged   bool      // Members is the root of a tree of pages
	Lock    bool      // created by SET NX, so possibly a lock
	Expires time.Time // millisecond precision; zero means never. In a tombstone, when the value expired
	// Slack is how long the value may outlive Expires, because clients can extend the deadline by that much without a
	// write.
	Slack time.Duration

	// Members holds a string's bytes, or the alternating keys and data of a collection's items, such as a hash's field
	// names and values. It is shared by all readers and must not be modified.
	Members [][]byte

	// Changes lists all changes to a JSON session after version ChangesAfter, oldest first.
	Changes      []MemberChange
	ChangesAfter Version

	// MultiKey is the version of the last multi-key write, such as MSET, which readers must observe atomically.
	MultiKey Version

	newer *newerElements
}

// MemberChange records a change to one member of a JSON object.
type MemberChange struct {
	Version Version // of the write
	Request uint32  // identifies the request that made the change
	Member  uint32  // a hash of the member's name
	Before  uint32  // a hash of its value before the change
}

// ValueType is the type of a [Value].
type ValueType byte

// The types of values.
const (
	StringValue    ValueType = 's'
	HashValue      ValueType = 'h'
	SetValue       ValueType = 'e'
	SortedSetValue ValueType = 'z'
	ListValue      ValueType = 'l'
	// PageValue is a part of a large collection. It is not a Redis key.
	PageValue ValueType = 'p'
)

// pagedBit encodes [Value.Paged] in the type.
const pagedBit ValueType = 0x80

// Clone returns a copy of v. Members is shared and must not be modified.
func (v *Value) Clone() *Value {
	c := *v
	c.Writes = slices.Clone(v.Writes)
	return &c
}

// Stamp sets the version and writer for the next write, and records it in Writes.
func (v *Value) Stamp(version Version, writer uint64) {
	v.Version, v.Writer = version, writer
	v.Writes = remember(v.Writes, Write{Version: version, Writer: writer})
}

// Encode returns the msgpack encoding.
func (v *Value) Encode() []byte {
	size := 0
	for _, m := range v.Members {
		size += len(m) + 5 // a header takes up to 5 bytes
	}
	return encodeRecord(v.wire, size)
}

// DecodeValue decodes the output of [Value.Encode]. The result does not alias p.
func DecodeValue(p []byte) (*Value, error) {
	return decodeRecord(p, "value record", (*Value).wire)
}

// Decode is like [DecodeValue], but decodes into v, which must be zero. After an error, v is undefined.
func (v *Value) Decode(p []byte) error { return decodeInto(v, p, "value record", (*Value).wire) }

// HeaderDecoder decodes many values cheaply, for listings. The zero value is ready to use. It must not be copied or
// used concurrently.
type HeaderDecoder struct{ c codec }

// Decode sets the fields of v up to Slack, and zeroes the rest. It neither copies nor validates the payload.
func (d *HeaderDecoder) Decode(v *Value, p []byte) error {
	*v = Value{}
	d.c.startDecoding(p)
	v.wireHeader(&d.c)
	return d.c.err
}

func (v *Value) wireHeader(c *codec) {
	c.record(valueSchema, valueFields, v.newer.len())
	c.version(&v.Version)
	c.uint(&v.Writer)
	c.writes(&v.Writes)
	c.string(&v.Name)
	v.wireType(c)
	c.deadline(&v.Expires)
	c.duration(&v.Slack)
	c.bool(&v.Lock)
}

func (v *Value) wire(c *codec) {
	v.wireHeader(c)
	list(c, &v.Members, 1, (*codec).bytes)
	list(c, &v.Changes, 4, func(c *codec, change *MemberChange) {
		c.version(&change.Version)
		clamped(c, &change.Request, math.MaxUint32)
		clamped(c, &change.Member, math.MaxUint32)
		clamped(c, &change.Before, math.MaxUint32)
	})
	c.version(&v.ChangesAfter)
	c.version(&v.MultiKey)
	c.newer(&v.newer)
}

func (v *Value) wireType(c *codec) {
	t := v.Type
	if v.Paged {
		t |= pagedBit
	}
	clamped(c, &t, math.MaxUint8)
	if base, paged := t&^pagedBit, t&pagedBit != 0; base != v.Type || paged != v.Paged { // only when decoding
		v.Type, v.Paged = base, paged
	}
}
