package proto

import (
	"encoding/binary"
	"time"
)

// Intent is a write intent: it replaces a record that a transaction may change, and holds the record's previous state.
// It is needed only for stores without native transactions; see package store/intent.
type Intent struct {
	Commit Key // key of the deciding [Commit]; empty if the transaction ended without changing the record

	// Exists reports whether there was a record; CAS, Expires and Value describe it. A zero CAS or Expires defers to
	// the store's own, for an intent that merely escapes a value that looks like an intent.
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
	// intentSchema is a magic number that no other record starts with. Older releases reject such a record instead of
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
func (i Intent) Encode() []byte {
	e := newRecord(intentSchema, intentFields, newerElements{})
	e.buf.Grow(len(i.Value) + 512)
	if i.Commit == (Key{}) {
		e.nil()
	} else {
		e.key(i.Commit)
	}
	e.bool(i.Exists)
	e.uint(i.CAS)
	e.deadline(i.Expires)
	e.bytes(i.Value)
	return e.finish()
}

// DecodeIntent decodes the output of [Intent.Encode].
func DecodeIntent(p []byte) (Intent, error) {
	d := openRecord(p, intentSchema, intentFields)
	var i Intent
	if !d.isNil() {
		i.Commit = d.key()
	}
	i.Exists, i.CAS, i.Expires, i.Value = d.bool(), d.uint(), d.deadline(), d.bytes()
	return closeRecord(d, "intent", i)
}

// Encode returns the msgpack encoding.
func (c Commit) Encode() []byte {
	e := newRecord(commitSchema, commitFields, newerElements{})
	e.bool(c.Done)
	e.array(len(c.Changes))
	for _, change := range c.Changes {
		e.buf.Grow(len(change.Value) + 512)
		e.array(commitChangeFields)
		e.key(change.Key)
		e.uint(uint64(change.Verb))
		e.deadline(change.Expires)
		e.bytes(change.Value)
	}
	return e.finish()
}

// DecodeCommit decodes the output of [Commit.Encode].
func DecodeCommit(p []byte) (Commit, error) {
	d := openRecord(p, commitSchema, commitFields)
	c := Commit{Done: d.bool()}
	c.Changes = list(d, commitChangeFields, func(d *decoder) CommitChange {
		return CommitChange{Key: d.key(), Verb: uint8(d.uint()), Expires: d.deadline(), Value: d.bytes()}
	})
	return closeRecord(d, "commit", c)
}
