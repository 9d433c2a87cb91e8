package proto

import (
	"encoding/binary"
	"time"
)

// Intent stands in the place of a record that a transaction may change. It has the record as it was before the transaction. Only
// stores without transactions of their own need it: see package store/intent.
type Intent struct {
	Commit Key // of the [Commit] that decides; empty if the transaction has ended without changing the record

	// Exists says that there was a record. CAS, Expires and Value are the record's. Zero means that the store knows the CAS or the
	// time: the intent only wraps a value that looks like an intent.
	Exists  bool
	CAS     uint64
	Expires time.Time
	Value   []byte
}

// Commit is the record of one transaction. The transaction is undecided while Done is false, and rolled back if there is no record.
type Commit struct {
	Done    bool
	Changes []CommitChange
}

// CommitChange is what a transaction does with one record. An undecided transaction has only the keys.
type CommitChange struct {
	Key     Key
	Verb    uint8     // a store.Verb
	Expires time.Time // the zero time means never
	Value   []byte
}

const (
	// intentSchema is a number that no other record begins with. Nodes of older releases refuse the record, and do not repair it.
	intentSchema = 0x6b_6c_61_74_63_68_54_78

	intentFields       = 6
	commitSchema       = 1
	commitFields       = 3
	commitChangeFields = 4
)

// IsIntent reports whether the value of a record is an [Intent]. It looks at the first bytes only.
func IsIntent(value []byte) bool {
	const prefix = 2 // the beginnings of the array and of the number
	return len(value) > prefix+8 && binary.BigEndian.Uint64(value[prefix:]) == intentSchema
}

// Encode returns the msgpack form.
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

// DecodeIntent reads the msgpack form.
func DecodeIntent(p []byte) (Intent, error) {
	d := openRecord(p, intentSchema, intentFields)
	var i Intent
	if !d.isNil() {
		i.Commit = d.key()
	}
	i.Exists, i.CAS, i.Expires, i.Value = d.bool(), d.uint(), d.deadline(), d.bytes()
	return closeRecord(d, "intent", i)
}

// Encode returns the msgpack form.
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

// DecodeCommit reads the msgpack form.
func DecodeCommit(p []byte) (Commit, error) {
	d := openRecord(p, commitSchema, commitFields)
	c := Commit{Done: d.bool()}
	c.Changes = list(d, commitChangeFields, func(d *decoder) CommitChange {
		return CommitChange{Key: d.key(), Verb: uint8(d.uint()), Expires: d.deadline(), Value: d.bytes()}
	})
	return closeRecord(d, "commit", c)
}
