package couchbase

import "github.com/couchbase/gocb/v2"

// Durability selects which writes wait for replication. A failover can roll back writes that did not wait.
type Durability string

const (
	// Auto applies Majority to deletes and to writes with store.PutOptions.Durable. On server versions without durable
	// writes it behaves like None.
	Auto Durability = "auto"
	// None never waits for replication. Use it for a single node, or if losing the most recent writes is acceptable.
	None Durability = "none"
	// Majority makes every write wait until a majority of the nodes has it in memory.
	Majority Durability = "majority"
	// MajorityAndPersistToActive is like Majority, but also waits until the active node has persisted the write.
	MajorityAndPersistToActive Durability = "majorityAndPersistToActive"
	// PersistToMajority makes every write wait until a majority of the nodes has persisted it.
	PersistToMajority Durability = "persistToMajority"
)

const durabilities = "auto, none, majority, majorityAndPersistToActive or persistToMajority"

// levels maps each Durability to the gocb level for writes without PutOptions.Durable.
var levels = map[Durability]gocb.DurabilityLevel{
	Auto:                       gocb.DurabilityLevelNone,
	None:                       gocb.DurabilityLevelNone,
	Majority:                   gocb.DurabilityLevelMajority,
	MajorityAndPersistToActive: gocb.DurabilityLevelMajorityAndPersistOnMaster,
	PersistToMajority:          gocb.DurabilityLevelPersistToMajority,
}

// forWrite returns the gocb durability level for a write.
func (d Durability) forWrite(durable bool) gocb.DurabilityLevel {
	if d == Auto && durable {
		return gocb.DurabilityLevelMajority
	}
	return levels[d]
}
