package events

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// retained is how many events a node keeps for followers that come back. The node may keep up to twice as many.
	retained = 8192
	// maxWait is how long an event waits for earlier events. Nodes need half of this time to send lost news again, or to give up.
	maxWait = time.Second
	// maxHeld is how many events of one origin may wait for earlier events.
	maxHeld = 4096
	// maxRecent is the number of records whose last event the log remembers. The log may remember up to twice as many.
	maxRecent = 1 << 15
	// forgetAfter is how long an origin may be silent before the log forgets it. New ids then do not contain this origin.
	forgetAfter = time.Hour
	// If the log knows maxSenders origins, Join adds no more.
	maxSenders = 512
	// maxNumber is higher than any number that a healthy node can reach. Higher numbers are ignored.
	maxNumber = 1 << 56
	// maxSkew is the largest difference between the clocks of two ready nodes.
	maxSkew = time.Second
)

// Log holds the events that this node knows of, from all nodes. It is safe for concurrent use.
type Log struct {
	self proto.Sender
	now  func() time.Time

	mu          sync.Mutex // guards all below
	senders     map[uint64]*sender
	reached     position           // the last released event of each origin
	recent      map[proto.Key]last // the last released event of each record
	older       map[proto.Key]last // when recent is full, it becomes older, and a new recent begins
	ring        []released         // the last released events, oldest first
	subscribers map[*Subscriber]struct{}
	joined      bool        // whether another node has sent its cursors
	overdue     *time.Timer // calls giveUp when the first waiting event has waited for maxWait; nil if no event waits
	closed      bool
}

// sender is one boot of a node: a node that restarts is a new origin.
type sender struct {
	next     uint64        // the number of the next event to release
	first    uint64        // the ring has all events from this number on
	came     uint64        // the highest number that has arrived from the origin itself
	told     uint64        // the highest number in the cursors of other nodes
	held     []proto.Event // events that wait for earlier events, sorted by number
	since    time.Time     // when the log began to wait for the next event; zero if it does not wait
	lastSeen time.Time     // when the origin was last known to be alive
}

type released struct {
	incarnation uint64
	event       proto.Event
}

// last is the version of the last event of a record. dead says that this event was the end of the record.
type last struct {
	version proto.Version
	dead    bool
}

// New returns an empty log for this boot of a node. Call Close when the node stops.
func New(self proto.Sender, now func() time.Time) *Log {
	return &Log{
		self: self, now: now, senders: map[uint64]*sender{}, reached: position{},
		recent: map[proto.Key]last{}, subscribers: map[*Subscriber]struct{}{},
	}
}

// Publish gives an event of this node its number, and delivers the event to the followers. It calls send, which must send the
// event to the other nodes without blocking. The log is locked during send, so the events are sent in the order of their numbers.
func (l *Log) Publish(e proto.Event, send func(proto.Event)) {
	e.URLs = slices.Clone(e.URLs)
	for i, u := range e.URLs {
		e.URLs[i] = plainPath(u)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.sender(l.self.Incarnation, 1)
	e.Number = o.next + uint64(len(o.held))
	send(e)
	o.held = append(o.held, e)
	l.releaseNext(l.self.Incarnation, o)
}

// Receive processes an event from another node. The same event may arrive several times.
func (l *Log) Receive(from proto.Sender, e proto.Event) {
	if e.Number == 0 || e.Number > maxNumber {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.senders[from.Incarnation] == nil && e.Number > 1 && !l.joined {
		l.sender(from.Incarnation, e.Number)
		l.reset() // the earlier events of this origin are not known
	}
	o := l.sender(from.Incarnation, 1) // start at 1, because the first events of a new node may arrive in the wrong order
	if o.denies(e.Number) {
		o.next, o.told, o.came, o.held = e.Number, 0, 0, nil
		l.reset()
	}
	o.came = max(o.came, e.Number)
	i, known := slices.BinarySearchFunc(o.held, e.Number, func(held proto.Event, number uint64) int {
		return cmp.Compare(held.Number, number)
	})
	if e.Number < o.next || known {
		return
	}
	if len(o.held) >= maxHeld {
		l.lose()
	}
	o.held = slices.Insert(o.held, i, e)
	l.releaseNext(from.Incarnation, o)
}

// Cursors returns the number of the last released event of each origin. A node that has just joined passes these cursors to Join.
func (l *Log) Cursors() []proto.Notification {
	l.mu.Lock()
	defer l.mu.Unlock()
	items := []proto.Notification{proto.EventCursor{Incarnation: l.self.Incarnation, Number: l.reached[l.self.Incarnation], LastSeen: l.now()}}
	for incarnation, number := range l.reached {
		if incarnation != l.self.Incarnation && incarnation != feed {
			items = append(items, proto.EventCursor{Incarnation: incarnation, Number: number, LastSeen: l.senders[incarnation].lastSeen})
		}
	}
	return items
}

// Join processes a cursor from another node: the number of the last event of an origin.
//
// If this node does not know the origin and has no followers, it starts after this event. Otherwise it needs all events up to
// this number. These events may still arrive. But perhaps the origin did not know this node yet, or took this node for dead, and
// so did not send them. If the events do not arrive within maxWait, the followers get a reset.
func (l *Log) Join(told proto.EventCursor) {
	if told.Incarnation == feed || told.Incarnation == l.self.Incarnation || told.Number > maxNumber {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.joined = true
	if now := l.now(); told.LastSeen.After(now) {
		told.LastSeen = now
	}
	o := l.senders[told.Incarnation]
	if o == nil {
		if l.now().Sub(told.LastSeen) > forgetAfter || len(l.senders) >= maxSenders {
			return // the origin was silent for too long, or there are too many origins
		}
		begin := told.Number
		if len(l.subscribers) > 0 {
			begin = 0
		}
		o = l.sender(told.Incarnation, begin+1)
		o.lastSeen = told.LastSeen
		l.reached[told.Incarnation] = begin
	}
	if told.LastSeen.After(o.lastSeen) { // the origin is alive, even if it has published nothing
		o.lastSeen = told.LastSeen
	}
	if o.told = max(o.told, told.Number); o.misses() {
		l.releaseAll(l.now())
	}
}

// denies reports whether an event with this number shows that o.next is too high. This happens if an earlier message had a wrong
// number. Usually a number below o.next only means that the same event has arrived again. But o.next is wrong in two cases: the
// number is higher than all earlier numbers from this origin, or it is more than 2*retained below o.next.
func (o *sender) denies(number uint64) bool {
	return number < o.next && (number > o.came || o.next-number > 2*retained)
}

// misses reports whether the next event of the origin exists but has not arrived.
func (o *sender) misses() bool {
	if len(o.held) > 0 {
		return o.held[0].Number > o.next
	}
	return o.told >= o.next
}

// Fence resets all followers. Call it when events of other nodes may have been lost.
func (l *Log) Fence() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reset()
}

// sender returns the state of a boot. first is used only if the boot is new: it is the number of the first event that the log
// expects. For a new boot, origin also forgets other origins that were silent for longer than forgetAfter.
func (l *Log) sender(incarnation, first uint64) *sender {
	o := l.senders[incarnation]
	if o == nil {
		now := l.now()
		for other, old := range l.senders {
			if other != l.self.Incarnation && now.Sub(old.lastSeen) > forgetAfter {
				delete(l.senders, other)
				delete(l.reached, other)
				for f := range l.subscribers {
					delete(f.seen, other)
				}
			}
		}
		o = &sender{next: first, first: first}
		l.senders[incarnation] = o
	}
	o.lastSeen = l.now()
	return o
}

// releaseNext is called when an event of the origin o has arrived. It releases all events that do not have to wait any more.
func (l *Log) releaseNext(incarnation uint64, o *sender) {
	now := l.now()
	if l.overdue == nil && len(o.held) == 1 && o.held[0].Number == o.next && l.follows(o, now) {
		l.release(incarnation, o) // the usual case: no other event waits, so no event can wait for this one
		return
	}
	l.releaseAll(now)
}

func (l *Log) releaseAll(now time.Time) {
	for progress := true; progress; {
		progress = false
		for incarnation, o := range l.senders {
			for len(o.held) > 0 && o.held[0].Number == o.next && l.follows(o, now) {
				l.release(incarnation, o)
				progress = true
			}
		}
	}
	var next time.Time // when the first of the waiting events has waited for maxWait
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

// follows reports whether the first held event of an origin may be released. Usually this event waits until the previous event of
// the same record was released. It does not wait if the previous event is so old that it was certainly released. No event waits
// longer than maxWait.
func (l *Log) follows(o *sender, now time.Time) bool {
	e := o.held[0]
	last, known := l.last(e.Key)
	switch {
	case known && (last.dead || last.version >= e.Previous), e.Previous == 0:
		return true
	case !known && now.Sub(e.Previous.Time()) > maxWait:
		return true
	default:
		return !o.since.IsZero() && now.Sub(o.since) >= maxWait
	}
}

// release delivers the first held event of an origin to the followers.
func (l *Log) release(incarnation uint64, o *sender) {
	e := o.held[0]
	o.held = slices.Delete(o.held, 0, 1)
	o.next, o.since = e.Number+1, time.Time{}
	limit := proto.VersionAt(l.now().Add(maxSkew))
	if e.OfFeed() && e.Version > limit { // a position with this version would hide the next events of the feed
		l.reached[incarnation] = e.Number
		l.reset()
		return
	}
	l.reached.reach(incarnation, e)
	if last, known := l.last(e.Key); known && last.covers(e, limit) {
		return
	}
	l.remember(e, limit)
	if len(l.ring) >= 2*retained {
		for _, r := range l.ring[:retained] {
			if o := l.senders[r.incarnation]; o != nil {
				o.first = r.event.Number + 1
			}
		}
		l.ring = append(make([]released, 0, 2*retained), l.ring[retained:]...) // a new follower may be reading the old ring
	}
	l.ring = append(l.ring, released{incarnation, e})
	if len(l.subscribers) == 0 {
		return
	}
	id := sync.OnceValue(l.reached.String) // made once, because most followers have the same position
	for f := range l.subscribers {
		f.offer(incarnation, e, l.reached, id)
	}
}

// last returns the last event of a record, if it is remembered.
func (l *Log) last(key proto.Key) (last last, known bool) {
	if last, known = l.recent[key]; !known {
		last, known = l.older[key]
	}
	return last, known
}

// covers reports whether e is out of date: a later event of the record, or the end of the record, was released before. A version
// above the limit comes from a wrong clock. Such a version does not show which event is later.
func (l last) covers(e proto.Event, limit proto.Version) bool {
	return l.dead && e.Dead() || !e.Dead() && e.Version <= l.version && l.version <= limit
}

// remember notes e as the last event of its record. If e is the end of the record, all changes with a version up to now count as
// earlier. The oldest entries are forgotten first. If a recent entry were missing, the next event of its record would wait for
// maxWait, and all later events of the same origin would wait too.
func (l *Log) remember(e proto.Event, limit proto.Version) {
	if len(l.recent) >= maxRecent {
		l.recent, l.older = map[proto.Key]last{}, l.recent
	}
	l.recent[e.Key] = last{e.Version, false}
	if e.Dead() {
		l.recent[e.Key] = last{limit, true}
	}
}

// giveUp skips missing events that did not arrive in time, and resets the followers if it has skipped any.
func (l *Log) giveUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.overdue = nil
	now := l.now()
	for _, o := range l.senders {
		if o.misses() && !o.since.IsZero() && now.Sub(o.since) >= maxWait {
			l.lose()
			break
		}
	}
	l.releaseAll(now)
}

// lose skips the missing events of all origins and resets the followers.
func (l *Log) lose() {
	for _, o := range l.senders {
		switch {
		case len(o.held) > 0:
			o.next = o.held[0].Number
		case o.misses() && !o.since.IsZero() && l.now().Sub(o.since) >= maxWait: // a cursor may arrive before its events
			o.next, o.since = o.told+1, time.Time{}
		}
	}
	l.reset()
}

// reset sends a reset to all followers. A client that comes back later with an older id gets a reset too.
func (l *Log) reset() {
	l.ring = nil
	for incarnation, o := range l.senders {
		o.first = o.next
		l.reached[incarnation] = o.next - 1
	}
	for f := range l.subscribers {
		f.reset(l.reached)
	}
}

// has reports whether the ring has all events after the position p.
func (l *Log) has(p position) bool {
	if !l.joined && l.unheard(p) {
		return false // if another node has sent cursors, the events may still arrive; see Subscriber.resetUnknown
	}
	for incarnation, o := range l.senders {
		if p[incarnation]+1 < o.first {
			return false
		}
	}
	return true
}

// unheard reports whether the position p contains an origin that this node does not know.
func (l *Log) unheard(p position) bool {
	for incarnation, number := range p {
		if incarnation != feed && number > 0 && l.senders[incarnation] == nil {
			return true
		}
	}
	return false
}

// CloseTenant ends the followers of a removed tenant. A new tenant with the same name would not send them any events.
func (l *Log) CloseTenant(tenant string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for f := range l.subscribers {
		if slices.ContainsFunc(f.topics, func(t Topic) bool { return t.tenant == tenant }) {
			f.close(ErrEnded)
		}
	}
}

// Close ends all followers.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.overdue != nil {
		l.overdue.Stop()
	}
	for _, f := range slices.Collect(maps.Keys(l.subscribers)) {
		f.close(ErrClosed)
	}
}
