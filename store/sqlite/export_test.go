package sqlite

// Stats are a Store's counters since it was opened.
type Stats struct {
	Puts         uint64 // committed puts
	Refused      uint64 // writes whose CAS precondition failed
	Withdrawn    uint64 // writes canceled while queued
	Transactions uint64 // commits with changes, one fsync each
	Failed       uint64 // transactions that could not begin or commit
	Swept        uint64 // expired records deleted
	Sweeps       uint64 // full table scans by the sweeper
	BusyWaits    uint64 // backoffs while another process held the lock
	Queued       int    // writes currently queued
}

// Stats returns the current counters.
func (s *Store) Stats() Stats {
	c := &s.counters
	return Stats{
		Puts: c.puts.Load(), Refused: c.refused.Load(),
		Withdrawn: c.withdrawn.Load(), Transactions: c.transactions.Load(), Failed: c.failed.Load(),
		Swept: c.swept.Load(), Sweeps: c.sweeps.Load(), BusyWaits: c.busyWaits.Load(), Queued: s.queue.Len(),
	}
}
