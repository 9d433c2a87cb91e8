package events

import (
	"slices"
	"time"

	"klatch/proto"
)

// heldEvent is an event that waits for the previous event of its sender or of its record.
type heldEvent struct {
	proto.Event
	arrived time.Time
}

// change identifies an event independently of its number.
type change struct {
	key     proto.Key
	version proto.Version
}

func (e heldEvent) change() change   { return change{e.Key, e.Version} }
func (e heldEvent) previous() change { return change{e.Key, e.Previous} }

// hasNext reports whether the sender's next event is held.
func (o *sender) hasNext() bool { return len(o.held) > 0 && o.held[0].Number == o.next }

// accept queues e at index i of its sender's held events, and releases all events that need not wait.
func (l *Log) accept(o *sender, i int, e proto.Event) {
	now := l.now()
	if l.overdue == nil && len(o.held) == 0 && e.Number == o.next && !l.awaitsPrevious(e, now) {
		l.release(o, e) // fast path: nothing is held, so nothing depends on this event
		return
	}
	held := heldEvent{e, now}
	o.held = slices.Insert(o.held, i, held) // first, or skipMissing could skip past e, which would then block the rest
	l.holders[held.change()] = o
	if len(o.held) > maxHeld && o.misses() {
		l.skipMissing()
	}
	l.releaseAll(now)
}

// awaitsPrevious reports whether the previous event of e's record has yet to be released. If the record is unknown, an
// event older than maxWait counts as released, unless it is held.
func (l *Log) awaitsPrevious(e proto.Event, now time.Time) bool {
	if e.Previous == 0 {
		return false
	}
	if last, known := l.last(e.Key); known {
		return !last.dead && last.version < e.Previous
	}
	return now.Sub(e.Previous.Time()) <= maxWait || l.holders[change{e.Key, e.Previous}] != nil
}

// releaseAll releases the events that need not wait any longer, and sets the timer for the others.
func (l *Log) releaseAll(now time.Time) {
	for progress := true; progress; {
		progress = l.releaseReady(now) || l.breakDeadlock() || l.releaseOverdue(now)
	}
	var next time.Time // earliest deadline of a held event
	for _, o := range l.senders {
		if len(o.held) == 0 && !o.misses() {
			o.since = time.Time{}
			continue
		}
		if o.since.IsZero() {
			o.since = now
		}
		if at := o.since.Add(maxWait); next.IsZero() || at.Before(next) {
			next = at
		}
	}
	switch {
	case next.IsZero() && l.overdue != nil:
		l.overdue.Stop()
		l.overdue = nil
	case !next.IsZero() && l.overdue == nil && !l.closed:
		l.overdue = time.AfterFunc(next.Sub(now), l.giveUp)
	}
}

// releaseReady releases events whose predecessors have been released, and reports whether there were any.
func (l *Log) releaseReady(now time.Time) (released bool) {
	for _, o := range l.senders {
		for o.hasNext() && !l.awaitsPrevious(o.held[0].Event, now) {
			l.releaseNext(o)
			released = true
		}
	}
	return released
}

// releaseOverdue releases one event without its record's previous event, if its sender has exceeded maxWait or maxHeld.
// It gives up on the oldest change first, because the other senders may be waiting for what is held behind it.
func (l *Log) releaseOverdue(now time.Time) (released bool) {
	var oldest *sender
	for _, o := range l.senders {
		overdue := o.hasNext() && (o.timedOut(now) || len(o.held) > maxHeld)
		if overdue && (oldest == nil || o.held[0].Previous < oldest.held[0].Previous) {
			oldest = o
		}
	}
	if oldest != nil {
		l.releaseNext(oldest)
	}
	return oldest != nil
}

// releaseNext releases a sender's first held event.
func (l *Log) releaseNext(o *sender) {
	delete(l.holders, o.held[0].change())
	l.release(o, o.held[0].Event)
	if len(o.held) == 1 {
		o.held = nil
		return
	}
	o.held = o.held[1:]
	o.since = o.held[0].arrived // if each wait began now, the backlog could grow faster than it drains
}

// breakDeadlock resolves one cycle in the senders' wait-for graph, and reports whether it has done so.
//
// Writers race to publish after their commits, so an event can wait for one that is queued behind it, directly or by
// way of other senders. Each awaited event then moves to the front of its queue. The cycles depend only on what was
// published, not on when it arrives, so all nodes renumber alike and event IDs remain valid on each of them.
func (l *Log) breakDeadlock() bool {
	for _, o := range l.senders {
		if moves := l.cycleThrough(o); moves != nil {
			for holder, i := range moves {
				holder.moveToFront(i)
			}
			return true
		}
	}
	return false
}

// waitsFor returns the sender that holds the predecessor of o's next event, or nil.
func (l *Log) waitsFor(o *sender) *sender {
	if !o.hasNext() {
		return nil
	}
	return l.holders[o.held[0].previous()]
}

// cycleThrough returns the index of the awaited event for each sender in start's cycle. It returns nil if start is in
// no cycle, or an event before an awaited one has yet to arrive.
func (l *Log) cycleThrough(start *sender) map[*sender]int {
	cycle := []*sender{start}
	for o := l.waitsFor(start); o != start; o = l.waitsFor(o) {
		if o == nil || slices.Contains(cycle, o) {
			return nil
		}
		cycle = append(cycle, o)
	}
	awaited := map[*sender]int{}
	for _, o := range cycle {
		holder, previous := l.waitsFor(o), o.held[0].previous()
		i := slices.IndexFunc(holder.held, func(e heldEvent) bool {
			return e.change() == previous && e.Previous < e.Version // a circular history would never resolve
		})
		if i < 0 || holder.held[i].Number != holder.next+uint64(i) {
			return nil
		}
		awaited[holder] = i
	}
	return awaited
}

// moveToFront makes held[i] the sender's next event, and renumbers those that it overtakes.
func (o *sender) moveToFront(i int) {
	moved := o.held[i]
	copy(o.held[1:], o.held[:i])
	o.held[0] = moved
	for j := range i + 1 {
		o.held[j].Number = o.next + uint64(j)
	}
}

// giveUp skips missing events that have timed out and, if there were any, resets the subscribers.
func (l *Log) giveUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.overdue = nil
	now := l.now()
	for _, o := range l.senders {
		if o.misses() && o.timedOut(now) {
			l.skipMissing()
			break
		}
	}
	l.releaseAll(now)
}

// skipMissing skips the missing events of all senders and resets the subscribers.
func (l *Log) skipMissing() {
	for _, o := range l.senders {
		switch {
		case len(o.held) > 0:
			l.skipToLastGap(o)
		case o.misses() && o.timedOut(l.now()): // a cursor may precede its events
			o.next = o.reported + 1
			o.since = time.Time{}
		}
	}
	l.reset()
}

// skipToLastGap makes a sender continue after the last gap in its held events, and drops those before it. The caller's
// reset covers them. Events that are relayed under load have many gaps, and each would otherwise cause another reset.
func (l *Log) skipToLastGap(o *sender) {
	first := len(o.held) - 1
	for first > 0 && o.held[first-1].Number+1 == o.held[first].Number {
		first--
	}
	for _, dropped := range o.held[:first] {
		delete(l.holders, dropped.change())
	}
	o.held = o.held[first:]
	o.next = o.held[0].Number
}
