package history

import (
	"slices"
	"time"
)

// NoResurrection checks that no read, write or lease operation, at any level or node, finds a record after its delete
// was acknowledged. After a write with Ends set the key may be rewritten, so it checks only that no read returns the
// old content.
type NoResurrection struct {
	// Grace is how long after the delete's response a node that did not confirm it may still serve the record from its
	// near cache. It does not apply to reads at level latest. Default 0.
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
					f.add([]Operation{deleted, o}, "the record was found %v after its delete had been acknowledged",
						o.Start-deleted.End)
					break // later operations show the same violation
				}
			}
		}
	}
	return f.found
}

// finds reports whether o observed the deleted record.
func finds(deleted, o Operation) bool {
	if deleted.Ends {
		return o.reads() && o.Version < deleted.Version
	}
	return o.reads() || o.writes()
}

func (c NoResurrection) excused(deleted, o Operation) bool {
	return o.reads() && o.Level != Latest && slices.Contains(deleted.Unconfirmed, o.Node) &&
		o.Start-deleted.End <= c.Grace
}
