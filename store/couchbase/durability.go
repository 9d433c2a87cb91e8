package couchbase

import (
	"github.com/couchbase/gocb/v2"

	"klatch/store"
)

// Durability selects which writes survive a crash or a failover. Such a write is neither acknowledged nor visible until
// the active server has it on disk and a majority of the copies have it in memory. Couchbase's level "majority" would
// not do: a server that restarts before it is failed over resumes from its disk, and its replicas roll back to match.
type Durability string

const (
	// Full protects every write.
	Full Durability = "full"
	// Fast protects only [store.Durable] writes, so the latest updates of single records may be lost.
	Fast Durability = "fast"
)

// forWrite returns the gocb durability level for a write.
func (d Durability) forWrite(write store.Durability) gocb.DurabilityLevel {
	if d == Fast && write != store.Durable {
		return gocb.DurabilityLevelNone
	}
	return gocb.DurabilityLevelMajorityAndPersistOnMaster
}
