package document

import (
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// revision is a decoded record in the near cache. It is immutable except for reads.
type revision struct {
	record  *proto.Document
	size    int
	corrupt error        // the decoding error, if any; a corrupt record can only be replaced or deleted
	reads   atomic.Int32 // consecutive reads of this version at level Latest; see hotReads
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

// exists reports whether the record holds a live document at now.
func (r *revision) exists(now time.Time) bool { return !r.record.Deleted && !r.Expired(now) }
