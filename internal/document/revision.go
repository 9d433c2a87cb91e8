package document

import (
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// revision is a decoded record in the near cache. It is immutable.
type revision struct {
	*proto.Document
	size    int
	corrupt error // the decoding error, if any; a corrupt record can only be replaced or deleted
}

// revisionWrite is a store write of a revision.
type revisionWrite = record.Write[*revision]

var _ record.Tracked = (*revision)(nil)

// Versions implements record.Value.
func (r *revision) Versions() (version, changed proto.Version) {
	return r.Version, r.Version
}

// Writes implements record.Tracked.
func (r *revision) Writes() []proto.Write { return r.Document.Writes }

// Size implements record.Value.
func (r *revision) Size() int { return r.size + 300 }

// weigh implements record.Kind.Weigh.
func weigh(r *revision) int {
	if r.Deleted {
		return 0
	}
	const overhead = 128 // roughly the rest of the record
	return overhead + len(r.ID) + len(r.ContentType) + len(r.Body)
}

// Expired implements record.Value.
func (r *revision) Expired(now time.Time) bool {
	return !r.Expires.IsZero() && !now.Before(r.Expires)
}
