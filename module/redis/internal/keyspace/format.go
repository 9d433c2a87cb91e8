package keyspace

import (
	"math"
	"slices"
	"time"

	"klatch/proto"
)

const (
	valueSchema = 1
	valueFields = 10
)

// Value is the record of a Redis key, or its tombstone. Values that a [Manager] returns are shared, and must not be
// modified.
type Value struct {
	Version proto.Version // of the last write
	Writer  uint64        // incarnation of the last writer
	Writes  []proto.Write // latest write of up to proto.MaxWrites nodes, newest last

	Name    string    // the Redis key; the record's key holds only its hash. Empty in a tombstone
	Type    ValueType // zero for a tombstone
	Paged   bool      // Members is the root of a tree of pages
	Expires time.Time // millisecond precision; zero means never. In a tombstone, when the value expired
	// Epoch is the version of the database's last flush before the write, or zero. Any later flush deletes the value.
	Epoch proto.Version

	// Members holds a string's bytes, or the alternating keys and data of a collection's items, such as a hash's field
	// names and values. It is shared by all readers and must not be modified.
	Members [][]byte

	// MultiKey is the version of the last multi-key write, such as MSET, which readers must observe atomically.
	MultiKey proto.Version

	newer *proto.NewerElements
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
func (v *Value) Stamp(version proto.Version, writer uint64) {
	v.Version, v.Writer = version, writer
	v.Writes = proto.Remember(v.Writes, proto.Write{Version: version, Writer: writer})
}

// flushedBy reports whether v was written before the flush with the given version. It does not go by v.Version, which a
// node with a fast clock sets to a time after that flush.
func (v *Value) flushedBy(flushed proto.Version) bool { return v.Epoch < flushed }

// Encode returns the msgpack encoding.
func (v *Value) Encode() []byte {
	size := 0
	for _, m := range v.Members {
		size += len(m) + 5 // a header takes up to 5 bytes
	}
	return proto.EncodeRecord(v.wire, size)
}

// DecodeValue decodes the output of [Value.Encode]. The result does not alias p.
func DecodeValue(p []byte) (*Value, error) {
	return proto.DecodeRecord(p, "value record", (*Value).wire)
}

// Decode is like [DecodeValue], but decodes into v, which must be zero. After an error, v is undefined.
func (v *Value) Decode(p []byte) error { return proto.DecodeInto(v, p, "value record", (*Value).wire) }

// HeaderDecoder decodes many values cheaply, for listings. The zero value is ready to use. It must not be copied or
// used concurrently.
type HeaderDecoder struct{ c proto.Codec }

// Decode sets the fields of v up to Epoch, and zeroes the rest. It neither copies nor validates the payload.
func (d *HeaderDecoder) Decode(v *Value, p []byte) error {
	*v = Value{}
	d.c.StartDecoding(p)
	v.wireHeader(&d.c)
	return d.c.Err()
}

func (v *Value) wireHeader(c *proto.Codec) {
	c.Record(valueSchema, valueFields, v.newer.Len())
	c.Version(&v.Version)
	c.Uint(&v.Writer)
	c.Writes(&v.Writes)
	c.String(&v.Name)
	v.wireType(c)
	c.Deadline(&v.Expires)
	c.Version(&v.Epoch)
}

func (v *Value) wire(c *proto.Codec) {
	v.wireHeader(c)
	proto.List(c, &v.Members, 1, (*proto.Codec).Bytes)
	c.Version(&v.MultiKey)
	c.Newer(&v.newer)
}

func (v *Value) wireType(c *proto.Codec) {
	t := v.Type
	if v.Paged {
		t |= pagedBit
	}
	proto.Clamped(c, &t, math.MaxUint8)
	if base, paged := t&^pagedBit, t&pagedBit != 0; base != v.Type || paged != v.Paged { // only when decoding
		v.Type, v.Paged = base, paged
	}
}

var typeNames = map[ValueType]string{
	StringValue: "string", HashValue: "hash", SetValue: "set", SortedSetValue: "zset",
	ListValue: "list",
}

// TypeName returns the name of a type, as in the reply to TYPE.
func TypeName(t ValueType) string { return typeNames[t] }
