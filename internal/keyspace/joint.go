package keyspace

import (
	"slices"
	"time"

	"klatch/proto"
)

// The store changes several values in one step, but a node learns of them one by one. So a reader could get one new value from the store
// and an old one from memory. To prevent this, each record names its last joint write. A unit that meets a recent one runs again and reads
// all its values from the store. If it meets no further joint write then, all its reads came after the commits that it has seen.
//
// This is read atomic isolation (Bailis et al., "Scalable Atomic Visibility with RAMP Transactions", 2014).

// jointAge is the age of a write after which no node uses an older copy. A write takes five seconds at most, its news three, and clocks
// differ by two.
const jointAge = 10 * time.Second

// jointWrites has the version of the last joint write of some values.
type jointWrites map[proto.Key]proto.Version

// Join says that the values of the unit belong together. Units that call Join see all changes of each other or none.
func (u *Unit) Join() { u.joint = true }

// recentJointWrites returns the joint writes of which the unit may have seen only a part.
func (u *Unit) recentJointWrites() jointWrites {
	if !u.joint || len(u.order) < 2 || u.checkedByStore() {
		return nil
	}
	recent := jointWrites{}
	for _, v := range u.order {
		if v.base != nil && u.Now.Sub(v.base.Value.record.Joint.Time()) < jointAge {
			recent[v.key] = v.base.Value.record.Joint
		}
	}
	return recent
}

// checkedByStore reports whether the commit fails if any value of the unit is old.
func (u *Unit) checkedByStore() bool {
	return slices.ContainsFunc(u.order, func(v *usedValue) bool { return v.written }) &&
		!slices.ContainsFunc(u.order, func(v *usedValue) bool { return !v.written && !v.checked })
}
