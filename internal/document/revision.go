package document

import (
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// revision is one decoded record in the near cache. Only reads changes.
type revision struct {
	record  *proto.Document
	size    int
	corrupt error        // why the record could not be decoded, or nil. A damaged record can only be replaced or deleted
	reads   atomic.Int32 // of this version at the level Latest, in a row: see hotReads
}

var _ record.Tracked = (*revision)(nil)

// Versions implements record.Value.
func (r *revision) Versions() (version, changed proto.Version) {
	return r.record.Version, r.record.Version
}

// Writes implements record.Tracked.
func (r *revision) Writes() []proto.Write { return r.record.Writes }

// Size implements record.Value.
func (r *revision) Size() int { return r.size + 300 }

// Expired implements record.Value.
func (r *revision) Expired(now time.Time) bool {
	return !r.record.Expires.IsZero() && !now.Before(r.record.Expires)
}

// exists reports whether the record holds a document at that time.
func (r *revision) exists(now time.Time) bool { return !r.record.Deleted && !r.Expired(now) }
