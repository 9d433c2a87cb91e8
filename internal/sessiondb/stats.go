package sessiondb

import (
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/reports"
)

// Stats holds a node's counters and gauges.
type Stats struct {
	locks.Stats
	reports.Totals

	Alive   int    // live sessions last written by this node, capped at record.Options.MaxTimers
	Timers  int    // expiry timers: those of Alive, and those that stand by in case a peer fails
	Corrupt uint64 // reads of corrupt records
}

// Stats returns a snapshot of the statistics.
func (m *Manager) Stats() Stats {
	return Stats{
		Stats: m.locks.Stats(), Totals: m.Reports.Totals(),
		Alive: m.Sessions.Deadlines.Len(), Timers: m.Sessions.Deadlines.Armed(), Corrupt: m.Sessions.Corrupt(),
	}
}
