package store

// Lineage counts the discontinuities in a replicated store's history that a Conn has observed since it was opened.
type Lineage struct {
	// Failovers counts changes and restarts of the primary. Each may have rolled back visible writes.
	Failovers uint64
	// Losses counts the failovers known to have rolled back a write that this Conn had acknowledged.
	Losses uint64
}

// LineageReporter is a Conn that detects failovers. Use it through [LineageOf].
type LineageReporter interface {
	// Lineage returns the counts observed so far. It does no I/O.
	Lineage() Lineage
}

// LineageOf returns the lineage of a [LineageReporter], and zero for any other store.
func LineageOf(s Store) Lineage {
	if reporter, ok := s.(LineageReporter); ok {
		return reporter.Lineage()
	}
	return Lineage{}
}
