package record

import (
	"time"

	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
)

// Value is a decoded record. It is shared by all readers and must be immutable, except for fields with their own
// synchronization.
type Value interface {
	// Versions returns the version of the last write and the version of the last change to the content.
	Versions() (version, changed proto.Version)
	// Expired reports whether the record's deadline has passed.
	Expired(now time.Time) bool
	// Size returns the value's approximate memory footprint in bytes.
	Size() int
}

// Entry is one revision of a record.
type Entry[V any] struct {
	Value V
	CAS   store.CAS

	began time.Time // start of the store operation that read or wrote this revision
	slot
}

// cas returns the CAS that matches this revision. A nil entry stands for a missing record.
func (e *Entry[V]) cas() store.CAS {
	if e == nil {
		return store.Absent
	}
	return e.CAS
}

// Age returns the time since the start of the store operation that read or wrote this revision.
func (e *Entry[V]) Age(now time.Time) time.Duration { return clock.Elapsed(e.began, now) }

// found returns the entry, or store.ErrNotFound if it is a cached absence.
func (e *Entry[V]) found() (*Entry[V], error) {
	if e.CAS == store.Absent {
		return nil, store.ErrNotFound
	}
	return e, nil
}

// anyEntry is an [Entry] of any [Value] type.
type anyEntry interface {
	Age(now time.Time) time.Duration
	revision() revision
}

// revision identifies and orders the entries of a key, whether or not they are decoded.
type revision struct {
	version proto.Version
	cas     store.CAS
	began   time.Time
}

func (e *Entry[V]) revision() revision {
	version, _ := any(e.Value).(Value).Versions()
	return revision{version, e.CAS, e.began}
}

func (r revision) replaces(old revision) bool {
	return r.version > old.version || (r.version == old.version && r.began.After(old.began))
}
