package record

import (
	"time"

	"klatch/internal/clock"
)

const (
	// watchInterval is how often the engine looks at the store's health and repeats its unsettled writes. It is less
	// than cluster.RepeatWithin.
	watchInterval = 500 * time.Millisecond
	// repeatInterval separates the barriers after a node's failure. Together with watchInterval, it is less than
	// cluster.MaxLag.
	repeatInterval = 2 * time.Second
)

// NodeFailed schedules further staleness barriers after a peer's failure. The caller raises the first one. The peer's
// writes in flight may land after that, and no invalidation will follow. So the barrier is repeated every
// repeatInterval until those writes have timed out (maxWait), and once more after lateWindow.
func (e *Engine) NodeFailed() {
	now := e.Now()
	advance(&e.repeatUntil, now.Add(maxWait))
	advance(&e.finalBarrier, now.Add(lateWindow))
}

// barrierBefore reports whether no staleness barrier has been raised since a time. It is false for nil.
func (e *Engine) barrierBefore(due *time.Time) bool { return due != nil && e.afterBarrier(*due) }

// watch guards against store changes that no invalidation announces, until the engine is closed. It raises the
// scheduled staleness barriers, and repeats the announcements of this node's ambiguous writes.
func (e *Engine) watch() {
	var contact time.Time // when the store was last up
	for clock.Sleep(e.life, watchInterval) == nil {
		now := e.Now()
		down := e.Down()
		e.repeatBarrier(now, down)
		if !down {
			contact = now
			e.noteSync(now)
		}
		if contact.IsZero() { // the node is starting, which is no outage
			continue
		}
		e.longOutage.Store(clock.Elapsed(contact, now) > e.StaleIfError)

		impaired := down || e.Impaired()
		if impaired && !e.barrierBefore(e.finalBarrier.Load()) {
			// When the store recovers, it may apply the stalled writes of a dead node, or have lost recent writes in a
			// failover. Neither causes an invalidation, so schedule a barrier.
			advance(&e.finalBarrier, now.Add(lateWindow))
		}
		for _, write := range e.unsettled.list(now, impaired) {
			e.announce(write) // for the peers that have missed it or joined since
		}
	}
}

// repeatBarrier raises the staleness barrier if one is due. finalBarrier is postponed while the store is down, because
// no entry could be revalidated, and all reads would fail. The barriers up to repeatUntil cannot wait: the staleness
// bound rests on them, and the node may use its cache again before watch learns that the store is back.
func (e *Engine) repeatBarrier(now time.Time, down bool) {
	final := e.finalBarrier.Load()
	repeatDue := e.barrierBefore(e.repeatUntil.Load()) && e.afterBarrier(now.Add(-repeatInterval))
	finalDue := !down && e.barrierBefore(final) && !now.Before(*final)
	if repeatDue || finalDue {
		e.RaiseBarrier()
	}
}

// syncPoint records that the node was in sync at some time, and its staleness barrier at that time. The entries that
// began after that barrier were then valid.
type syncPoint struct {
	at      time.Time
	barrier *time.Time // nil if there was none
}

func (e *Engine) noteSync(now time.Time) {
	if e.InSync(now) {
		e.lastSync.Store(&syncPoint{at: now, barrier: e.barrier.Load()})
	}
}

// recentlyValid reports whether [Options.ServeStale] applies to an entry that began at the given time. The entry must
// be young, or have been valid less than StaleIfError ago.
func (e *Engine) recentlyValid(began, now time.Time) bool {
	if clock.Elapsed(began, now) <= e.ShortAge()+e.StaleIfError {
		return true
	}
	last := e.lastSync.Load()
	if last == nil || clock.Elapsed(last.at, now) > e.StaleIfError {
		return false
	}
	return last.barrier == nil || began.After(*last.barrier)
}

// ShortAge returns the maximum age of cached state that may change without an invalidation, such as a session's access
// time.
func (e *Engine) ShortAge() time.Duration { return min(e.MaxAge, time.Minute) }

// maxAge returns the current maximum age of cache entries.
func (e *Engine) maxAge() time.Duration {
	if e.longOutage.Load() {
		return e.ShortAge()
	}
	return e.MaxAge
}
