package sqlite

// Stats are a Store's counters since it was opened.
type Stats struct {
	Transactions uint64 // commits with changes, one fsync each
	Swept        uint64 // expired records deleted
	Sweeps       uint64 // full table scans by the sweeper
	BusyWaits    uint64 // backoffs while another process held the lock
	Queued       int    // writes currently queued
}

// Stats returns the current counters.
func (s *Store) Stats() Stats {
	c := &s.counters
	return Stats{
		Transactions: c.transactions.Load(),
		Swept:        c.swept.Load(), Sweeps: c.sweeps.Load(), BusyWaits: c.busyWaits.Load(), Queued: s.queue.Len(),
	}
}
