package couchbase

import (
	"github.com/couchbase/gocbcore/v10/memd"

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

// notDurable is the level of a write that waits for neither a replica nor a disk.
const notDurable memd.DurabilityLevel = 0

// forWrite returns Couchbase's durability level for a write.
func (d Durability) forWrite(write store.Durability) memd.DurabilityLevel {
	if d == Fast && write != store.Durable {
		return notDurable
	}
	return memd.DurabilityLevelMajorityAndPersistOnMaster
}
