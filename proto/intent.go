package proto

import (
	"encoding/binary"
	"math"
	"time"
)

// Intent is a write intent: it replaces a record that a transaction may change, and holds the record's previous state.
// It is needed only for stores without native transactions; see package store/intent.
type Intent struct {
	Commit Key // key of the deciding [Commit]; empty once the transaction has ended

	// Exists reports whether there was a record; CAS, Expires and Value describe it. A zero CAS or Expires defers to
	// the store's own, as in an intent that merely escapes a value that looks like an intent.
	Exists  bool
	CAS     uint64
	Expires time.Time
	Value   []byte
}

// Commit is a transaction's commit record. The transaction is pending while Done is false, and aborted if the record is
// absent.
type Commit struct {
	Done    bool
	Changes []CommitChange
}

// CommitChange is a transaction's write to one record. In a pending transaction, only Key is set.
type CommitChange struct {
	Key     Key
	Verb    uint8     // a store.Verb
	Expires time.Time // the zero time means never
	Value   []byte
}

const (
	// intentSchema is a magic number that no other record starts with. Other decoders reject such a record instead of
	// repairing it.
	intentSchema = 0x6b_6c_61_74_63_68_54_78

	intentFields       = 6
	commitSchema       = 1
	commitFields       = 3
	commitChangeFields = 4
)

// IsIntent reports whether a record value is an [Intent], judging by its first bytes.
func IsIntent(value []byte) bool {
	const prefix = 2 // array header and integer type byte
	return len(value) > prefix+8 && binary.BigEndian.Uint64(value[prefix:]) == intentSchema
}

// Encode returns the msgpack encoding.
func (i Intent) Encode() []byte { return encodeUnchecked(i.wire, len(i.Value)) }

// DecodeIntent decodes the output of [Intent.Encode].
func DecodeIntent(p []byte) (Intent, error) {
	return byValue(DecodeRecord(p, "intent", (*Intent).wire))
}

func (i *Intent) wire(c *Codec) {
	c.Record(intentSchema, intentFields, 0)
	if !c.null(i.Commit == Key{}) {
		c.key(&i.Commit)
	}
	c.Bool(&i.Exists)
	c.Uint(&i.CAS)
	c.Deadline(&i.Expires)
	c.Bytes(&i.Value)
}

// Encode returns the msgpack encoding.
func (r Commit) Encode() []byte { return EncodeRecord(r.wire, 0) }

// DecodeCommit decodes the output of [Commit.Encode].
func DecodeCommit(p []byte) (Commit, error) {
	return byValue(DecodeRecord(p, "commit", (*Commit).wire))
}

func (r *Commit) wire(c *Codec) {
	c.Record(commitSchema, commitFields, 0)
	c.Bool(&r.Done)
	Tuples(c, &r.Changes, commitChangeFields, func(c *Codec, change *CommitChange) {
		c.key(&change.Key)
		Clamped(c, &change.Verb, math.MaxUint8)
		c.Deadline(&change.Expires)
		c.Bytes(&change.Value)
	})
}
