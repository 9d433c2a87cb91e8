package sqlite

import "sync/atomic"

// Stats count what a Store has done since it was opened.
type Stats struct {
	Puts         uint64 // puts that were committed
	Refused      uint64 // writes whose CAS condition was not met
	Withdrawn    uint64 // writes whose context ended while they were queued
	Transactions uint64 // commits with changes; each waits for the disk once
	Failed       uint64 // transactions that could not begin or commit
	Swept        uint64 // expired records that were deleted
	Sweeps       uint64 // complete scans of the table by the sweeper
	BusyWaits    uint64 // pauses while another process had locked the file
	Queued       int    // writes waiting now
}

type counters struct {
	puts, refused, withdrawn, transactions, failed, swept, sweeps, busyWaits atomic.Uint64
}

// Stats returns the counts so far.
func (s *Store) Stats() Stats {
	c := &s.counters
	return Stats{
		Puts: c.puts.Load(), Refused: c.refused.Load(),
		Withdrawn: c.withdrawn.Load(), Transactions: c.transactions.Load(), Failed: c.failed.Load(),
		Swept: c.swept.Load(), Sweeps: c.sweeps.Load(), BusyWaits: c.busyWaits.Load(), Queued: s.queue.Len(),
	}
}
