package sessiondb

import (
	"klatch/internal/sessiondb/races"
	"klatch/internal/telemetry/metrics"
)

// Stats holds a manager's counters and gauges.
type Stats struct {
	LeasesTaken   uint64 // leases acquired in the store
	LeaseWaits    uint64 // waits for a lease held by a peer or a client
	LeasesRefused uint64 // requests that gave up waiting, unless they chose a short wait
	LeasesLost    uint64 // leases lost before they were released
	Waiting       int    // requests currently queued behind a local lock holder

	WaitedInQueue  metrics.Distribution // time spent in the local lock queue
	WaitedForLease metrics.Distribution // time spent waiting for a peer or a client
	WaitedForTurn  metrics.Distribution // time that actions have waited until they got their turn
	WaitedInVain   metrics.Distribution // the same for those that have gone on without it

	Created uint64 // sessions created
	Evicted uint64 // sessions ended because their user had too many
	Alive   int    // live sessions last written by this node, capped at record.Options.MaxTimers
	Timers  int    // expiry timers: those of Alive, and those that stand by in case a peer fails

	Corrupt uint64 // reads of corrupt records

	races.Counts // saves that were in conflict with another request
}

// Stats returns a snapshot of the statistics.
func (m *Manager) Stats() Stats {
	return Stats{
		Corrupt:        m.sessions.corrupt.Load() + m.sessions.users.corrupt.Load(),
		LeasesTaken:    m.locks.counts.taken.Load(),
		LeaseWaits:     m.locks.counts.waits.Load(),
		LeasesRefused:  m.locks.counts.refused.Load(),
		LeasesLost:     m.locks.counts.lost.Load(),
		Waiting:        m.locks.queues.waiting(),
		WaitedInQueue:  m.locks.queueWaits.Read(),
		WaitedForLease: m.locks.leaseWaits.Read(),
		WaitedForTurn:  m.turnWaits.Read(),
		WaitedInVain:   m.futileWaits.Read(),
		Counts:         m.conflicts.Total(),
		Created:        m.created.Load(),
		Evicted:        m.evicted.Load(),
		Alive:          m.sessions.deadlines.Len(),
		Timers:         m.sessions.deadlines.Armed(),
	}
}
