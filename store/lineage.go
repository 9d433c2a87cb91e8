package store

// Lineage counts the breaks in the history of a replicated store that a Conn has noticed since it was opened.
type Lineage struct {
	// Failovers counts the changes and restarts of the primary. Each may have undone writes that were visible.
	Failovers uint64
	// Losses counts the failovers that have certainly undone a write which this Conn had acknowledged.
	Losses uint64
}

// LineageReporter is a Conn that notices failovers. Call it through [LineageOf].
type LineageReporter interface {
	// Lineage returns what past operations have shown. It does no I/O.
	Lineage() Lineage
}

// LineageOf returns the lineage of a [LineageReporter], and zero for any other store.
func LineageOf(s Store) Lineage {
	if reporter, ok := s.(LineageReporter); ok {
		return reporter.Lineage()
	}
	return Lineage{}
}
