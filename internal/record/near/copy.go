package near

import (
	"sync/atomic"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// Value is a decoded record. All readers share it, so it must not change. Only fields that have their own lock may change.
type Value interface {
	// Stamps returns the version of the last write and the version of the last change to the content.
	Stamps() (version, changed proto.Version)
	// Expired reports whether the record's deadline has passed.
	Expired(now time.Time) bool
	// Size returns about how many bytes of memory the value needs.
	Size() int
}

// Copy is one revision of one record in memory.
type Copy[V any] struct {
	Value V
	CAS   store.CAS

	began time.Time // start of the store operation that read or wrote this revision
	// refuted is true after a reader has sent a token above the version in the store. Either the token is forged, or the store
	// was restored from a backup.
	refuted atomic.Bool
}

// Age returns the time since the begin of the store operation that read or wrote this revision.
func (c *Copy[V]) Age(now time.Time) time.Duration { return clock.Elapsed(c.began, now) }

// found returns the copy, or store.ErrNotFound if it stands for a missing record.
func (c *Copy[V]) found() (*Copy[V], error) {
	if c.CAS == store.Absent {
		return nil, store.ErrNotFound
	}
	return c, nil
}

// sameContent reports whether two revisions of a record have the same content.
func sameContent[V Value](a, b *Copy[V]) bool {
	_, ofA := a.Value.Stamps()
	_, ofB := b.Value.Stamps()
	return ofA == ofB
}

// newer reports whether a replaces b.
func newer[V Value](a, b *Copy[V]) bool {
	ofA, _ := a.Value.Stamps()
	ofB, _ := b.Value.Stamps()
	return ofA > ofB || (ofA == ofB && a.began.After(b.began))
}
