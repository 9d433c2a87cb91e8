package proto

import (
	"slices"
	"time"
)

const (
	valueSchema = 1
	valueFields = 13
)

// Value is the record of one key of the Redis protocol, or the tombstone of a deleted key.
type Value struct {
	Version Version // of the last write
	Writer  uint64  // the boot of the node that made the last write
	Writes  []Write // the last writes of up to MaxWrites nodes, newest last

	Name    string    // the key that the client chose; the key of the record only has a hash of it
	Type    ValueType // zero for a tombstone
	Expires time.Time // in whole milliseconds; zero means never
	// Slack is how much later than Expires the value ends at most. Clients may have moved the deadline by so much without a write.
	Slack time.Duration
	Lock  bool // the key was made only because there was none (SET with NX), so it may be a lock

	// Members has the bytes of a string, or the fields of a hash: name, value, name, value, in the order in which they were added.
	// All readers of the record share the members; do not change them.
	Members [][]byte

	// Changes has the last changes of a session in JSON, the oldest first. It has all changes after the version ChangesAfter.
	Changes      []MemberChange
	ChangesAfter Version

	// MultiKey is the version of the last write that readers must see together with writes of other values, as after MSET.
	MultiKey Version

	newer newerElements
}

// MemberChange is the change of one member of a JSON object.
type MemberChange struct {
	Version Version // of the write
	Request uint32  // identifies the request that has made the change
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

// Clone returns a copy. The caller may change everything in the copy except Members.
func (v *Value) Clone() *Value {
	c := *v
	c.Writes = slices.Clone(v.Writes)
	return &c
}

// Stamp sets the version and the writer for the next write, and adds the write to Writes.
func (v *Value) Stamp(version Version, writer uint64) {
	v.Version, v.Writer = version, writer
	v.Writes = remember(v.Writes, Write{Version: version, Writer: writer})
}

// Encode returns the msgpack form.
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

// DecodeValue reads the msgpack form. The record does not share memory with p.
func DecodeValue(p []byte) (*Value, error) {
	d := openRecord(p, valueSchema, valueFields)
	record := &Value{Version: d.version(), Writer: d.uint(), Writes: d.writes(), Name: d.string(), Type: ValueType(d.uint())}
	if ms := d.millis(); ms != 0 {
		record.Expires = time.UnixMilli(ms)
	}
	record.Slack, record.Lock = d.duration(), d.bool()
	record.Members = make([][]byte, d.array(0))
	for i := range record.Members {
		record.Members[i] = d.bytes()
	}
	for range d.array(0) / 4 {
		record.Changes = append(record.Changes, MemberChange{d.version(), uint32(d.uint()), uint32(d.uint()), uint32(d.uint())})
	}
	record.ChangesAfter, record.MultiKey = d.version(), d.version()
	record.newer = d.newer()
	return closeRecord(d, "value record", record)
}
