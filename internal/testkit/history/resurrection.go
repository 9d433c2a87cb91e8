package history

import (
	"slices"
	"time"
)

// NoResurrection checks that no operation finds a record after the answer to its delete. This includes reads at any
// level, writes and leases, on all nodes. After a write with Ends set, the key may be written again. Then the check is
// that no read returns the old content.
type NoResurrection struct {
	// Grace is the time in which a node may still return a deleted record from its near cache. This time begins with the
	// answer to the delete. Only nodes that did not confirm the delete get this time. Reads at level latest must never
	// return the record. Default 0.
	Grace time.Duration
}

// Check implements Checker.
func (c NoResurrection) Check(h History) []Violation {
	f := &findings{promise: "no resurrection"}
	for _, key := range h.ByKey() {
		for _, deleted := range key {
			if deleted.Kind != Delete && !deleted.Ends || !deleted.acknowledged() {
				continue
			}
			for _, o := range key {
				if o.acknowledged() && deleted.before(o) && finds(deleted, o) && !c.excused(deleted, o) {
					f.add([]Operation{deleted, o}, "the record was found %v after its delete had been acknowledged", o.Start-deleted.End)
					break // later operations show the same violation
				}
			}
		}
	}
	return f.found
}

// finds reports whether the answer shows the deleted record.
func finds(deleted, o Operation) bool {
	if deleted.Ends {
		return o.reads() && o.Version < deleted.Version
	}
	return o.reads() || o.writes()
}

func (c NoResurrection) excused(deleted, o Operation) bool {
	return o.reads() && o.Level != Latest && slices.Contains(deleted.Unconfirmed, o.Node) && o.Start-deleted.End <= c.Grace
}
