package proto

import (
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

	Name    string    // the Redis key; the record's key holds only its hash
	Type    ValueType // zero for a tombstone
	Expires time.Time // millisecond precision; zero means never
	// Slack is how long the value may outlive Expires, because clients can extend the deadline by that much without a
	// write.
	Slack time.Duration
	Lock  bool // created by SET NX, so possibly a lock

	// Members holds a string's bytes, or a hash's alternating field names and values in insertion order. It is shared
	// by all readers and must not be modified.
	Members [][]byte

	// Changes lists all changes to a JSON session after version ChangesAfter, oldest first.
	Changes      []MemberChange
	ChangesAfter Version

	// MultiKey is the version of the last multi-key write, such as MSET, which readers must observe atomically.
	MultiKey Version

	newer newerElements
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
	StringValue ValueType = 's'
	HashValue   ValueType = 'h'
)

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
	e := newRecord(valueSchema, valueFields, v.newer)
	size := 512
	for _, m := range v.Members {
		size += len(m) + 5
	}
	e.buf.Grow(size)
	e.version(v.Version)
	e.uint(v.Writer)
	e.writes(v.Writes)
	e.string(v.Name)
	e.uint(uint64(v.Type))
	if v.Expires.IsZero() {
		e.uint(0)
	} else {
		e.time(v.Expires)
	}
	e.millis(v.Slack)
	e.bool(v.Lock)
	e.array(len(v.Members))
	for _, m := range v.Members {
		e.bytes(m)
	}
	e.array(4 * len(v.Changes))
	for _, c := range v.Changes {
		e.version(c.Version)
		e.uint(uint64(c.Request))
		e.uint(uint64(c.Member))
		e.uint(uint64(c.Before))
	}
	e.version(v.ChangesAfter)
	e.version(v.MultiKey)
	e.raw(v.newer.encoded)
	return e.finish()
}

// DecodeValue decodes the output of [Value.Encode]. The result does not alias p.
func DecodeValue(p []byte) (*Value, error) {
	d := openRecord(p, valueSchema, valueFields)
	record := &Value{
		Version: d.version(), Writer: d.uint(), Writes: d.writes(), Name: d.string(), Type: ValueType(d.uint()),
	}
	if ms := d.millis(); ms != 0 {
		record.Expires = time.UnixMilli(ms)
	}
	record.Slack, record.Lock = d.duration(), d.bool()
	record.Members = make([][]byte, d.array(0))
	for i := range record.Members {
		record.Members[i] = d.bytes()
	}
	for range d.array(0) / 4 {
		record.Changes = append(record.Changes,
			MemberChange{d.version(), uint32(d.uint()), uint32(d.uint()), uint32(d.uint())})
	}
	record.ChangesAfter, record.MultiKey = d.version(), d.version()
	record.newer = d.newer()
	return closeRecord(d, "value record", record)
}
