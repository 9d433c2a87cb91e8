package session

import (
	"klatch/internal/telemetry/metrics"
)

// Stats count what a manager has done since its start.
type Stats struct {
	LeasesTaken   uint64 // leases taken in the store
	LeaseWaits    uint64 // waits for a lease of another node or a client
	LeasesRefused uint64 // requests that gave up waiting
	LeasesLost    uint64 // leases that ended before their requests released them
	Waiting       int    // requests that wait now until another request of this node unlocks a session

	WaitedForTurn  metrics.Distribution // how long requests have waited for other requests of this node
	WaitedForLease metrics.Distribution // how long requests have waited for another node or a client

	Created uint64 // new sessions
	Alive   int    // sessions that have not ended and were last written by this node, at most 262,144

	Corrupt uint64 // reads of damaged records

	Unsaved  int // sessions whose write-behind changes are not in the store yet
	Reverted int // write-behind saves that the node has given up; their changes are lost
}

// Stats returns the counts so far.
func (m *Manager) Stats() Stats {
	unsaved, reverted := m.writeBehind.count()
	return Stats{
		Corrupt: m.corrupt.Load(),
		Unsaved: unsaved, Reverted: reverted,
		LeasesTaken:    m.locks.counts.taken.Load(),
		LeaseWaits:     m.locks.counts.waits.Load(),
		LeasesRefused:  m.locks.counts.refused.Load(),
		LeasesLost:     m.locks.counts.lost.Load(),
		Waiting:        m.locks.queues.waiting(),
		WaitedForTurn:  m.locks.queueWaits.Read(),
		WaitedForLease: m.locks.leaseWaits.Read(),
		Created:        m.created.Load(),
		Alive:          m.deadlines.Len(),
	}
}
