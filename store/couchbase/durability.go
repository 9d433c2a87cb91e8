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

// noLevel is the level of an unknown Durability.
const noLevel = -1

// level returns the gocb durability level for writes without PutOptions.Durable, or noLevel.
func (d Durability) level() int {
	switch d {
	case Auto, None:
		return int(gocb.DurabilityLevelNone)
	case Majority:
		return int(gocb.DurabilityLevelMajority)
	case MajorityAndPersistToActive:
		return int(gocb.DurabilityLevelMajorityAndPersistOnMaster)
	case PersistToMajority:
		return int(gocb.DurabilityLevelPersistToMajority)
	default:
		return noLevel
	}
}

// forWrite returns the gocb durability level for a write.
func (d Durability) forWrite(durable bool) gocb.DurabilityLevel {
	if d == Auto && durable {
		return gocb.DurabilityLevelMajority
	}
	return gocb.DurabilityLevel(d.level())
}
