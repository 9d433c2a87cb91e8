package events

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// retained is how many events are kept for resuming subscribers. The ring grows to twice this before it is trimmed.
	retained = 8192
	// maxWait is how long an event waits for its predecessors. It allows for two TCP retransmission timeouts.
	maxWait = time.Second
	// maxHeld caps the events per sender that are waiting for predecessors.
	maxHeld = 4096
	// maxRecent caps the records in Log.recent. Log.older holds up to as many again.
	maxRecent = 1 << 15
	// evictAfter is how long a sender may be silent before it is dropped from the log and from new event IDs.
	evictAfter = time.Hour
	// maxSenders is the number of senders beyond which Join adds no more.
	maxSenders = 512
	// maxNumber exceeds any event number a healthy node can reach. Higher numbers are ignored.
	maxNumber = 1 << 56
	// maxSkew is the maximum clock skew between ready nodes.
	maxSkew = time.Second
)

// pastEvent is an event retained in the log.
type pastEvent struct {
	proto.Event
	Incarnation uint64 // of the publishing node
}

// Log orders and retains the events of all nodes. It is safe for concurrent use.
type Log struct {
	self uint64 // this node's incarnation
	now  func() time.Time

	mu          sync.Mutex // guards the fields below
	senders     map[uint64]*sender
	holders     map[change]*sender // the sender of each held event
	reached     position           // last released event per sender
	recent      map[proto.Key]last // last released event per record
	older       map[proto.Key]last // the previous generation of recent
	ring        []pastEvent        // recently released events, oldest first
	subscribers map[*Subscriber]bool
	index       *index      // the subscribers by topic
	joined      bool        // cursors have been received from a peer
	overdue     *time.Timer // calls giveUp after maxWait; nil if no event is waiting
	closed      bool
}

// sender is the state kept for one incarnation of a node.
type sender struct {
	incarnation uint64

	next     uint64      // number of the next event to release
	first    uint64      // the ring is complete from this number on
	received uint64      // highest number received directly from the sender
	reported uint64      // highest number reported in peers' cursors
	held     []heldEvent // events waiting for predecessors, sorted by number
	since    time.Time   // when the wait for next began; zero if not waiting
	lastSeen time.Time   // when the sender was last known to be alive
}

// last describes a record's latest event. dead is set if the event deleted the record for good.
type last struct {
	version proto.Version
	dead    bool
}

// New returns an empty log for the given incarnation. Call Close when the node stops.
func New(self proto.Sender, now func() time.Time) *Log {
	return &Log{
		self: self.Incarnation, now: now, senders: map[uint64]*sender{}, reached: position{},
		recent: map[proto.Key]last{}, holders: map[change]*sender{}, subscribers: map[*Subscriber]bool{},
		index: newIndex(),
	}
}

// Publish numbers a local event, delivers it to subscribers, and calls send to broadcast it. send must not block: it
// runs under the log's lock, so that events go out in sequence.
func (l *Log) Publish(e proto.Event, send func(proto.Event)) {
	e.URLs = slices.Clone(e.URLs)
	for i, u := range e.URLs {
		e.URLs[i] = plainPath(u)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.sender(l.self, 1)
	e.Number = o.next + uint64(len(o.held))
	send(e)
	l.accept(o, len(o.held), e)
}

// Receive processes an event from a peer. Duplicates are ignored.
func (l *Log) Receive(from proto.Sender, e proto.Event) {
	if e.Number == 0 || e.Number > maxNumber {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.senders[from.Incarnation] == nil && e.Number > 1 && !l.joined {
		l.sender(from.Incarnation, e.Number)
		l.reset() // the sender's earlier events are unknown
	}
	o := l.sender(from.Incarnation, 1) // start at 1: a new node's first events may be reordered
	if o.disprovesNext(e.Number) {
		o.next = e.Number
		o.reported, o.received = 0, 0
		for _, held := range o.held {
			delete(l.holders, held.change())
		}
		o.held = nil
		l.reset()
	}
	o.received = max(o.received, e.Number)
	i, known := slices.BinarySearchFunc(o.held, e.Number, func(held heldEvent, number uint64) int {
		return cmp.Compare(held.Number, number)
	})
	if e.Number >= o.next && !known {
		l.accept(o, i, e)
	}
}

// Cursors returns the last released event number of each sender, for a newly joined node to pass to Join.
func (l *Log) Cursors() []proto.Notification {
	l.mu.Lock()
	defer l.mu.Unlock()
	items := []proto.Notification{proto.EventCursor{Incarnation: l.self, Number: l.reached[l.self], LastSeen: l.now()}}
	for incarnation, number := range l.reached {
		if incarnation != l.self && incarnation != feed {
			items = append(items, proto.EventCursor{
				Incarnation: incarnation, Number: number, LastSeen: l.senders[incarnation].lastSeen,
			})
		}
	}
	return items
}

// Join processes a peer's cursor, which gives the last event number of a sender.
//
// If the sender is unknown and there are no subscribers, the log starts after that event. Otherwise it needs every
// event up to it. These may be in flight, or may never have been sent because the sender did not know this node or
// considered it dead. If they do not arrive within maxWait, subscribers are reset.
func (l *Log) Join(cursor proto.EventCursor) {
	if cursor.Incarnation == feed || cursor.Incarnation == l.self || cursor.Number > maxNumber {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.joined = true
	now := l.now()
	if cursor.LastSeen.After(now) {
		cursor.LastSeen = now
	}
	o := l.senders[cursor.Incarnation]
	if o == nil {
		if now.Sub(cursor.LastSeen) > evictAfter || len(l.senders) >= maxSenders {
			return
		}
		begin := cursor.Number
		if len(l.subscribers) > 0 {
			begin = 0
		}
		o = l.sender(cursor.Incarnation, begin+1)
		o.lastSeen = cursor.LastSeen
		l.reached[cursor.Incarnation] = begin
	}
	if cursor.LastSeen.After(o.lastSeen) { // the sender is alive, even if it has published nothing
		o.lastSeen = cursor.LastSeen
	}
	o.reported = max(o.reported, cursor.Number)
	if o.misses() {
		l.releaseAll(now)
	}
}

// disprovesNext reports whether an event with this number proves o.next too high, which happens after a message with a
// bogus number. A number below o.next is normally a duplicate, unless it exceeds every number received from the sender
// or trails o.next by more than 2*retained.
func (o *sender) disprovesNext(number uint64) bool {
	return number < o.next && (number > o.received || o.next-number > 2*retained)
}

// misses reports whether the sender's next event is known to exist but has not arrived.
func (o *sender) misses() bool {
	if len(o.held) > 0 {
		return o.held[0].Number > o.next
	}
	return o.reported >= o.next
}

// timedOut reports whether the sender's next event has been awaited for maxWait.
func (o *sender) timedOut(now time.Time) bool {
	return !o.since.IsZero() && now.Sub(o.since) >= maxWait
}

// RaiseBarrier resets all subscribers. Call it when events from peers may have been lost.
func (l *Log) RaiseBarrier() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reset()
}

// sender returns the state for an incarnation. If there is none, it creates one that expects event number first, and
// evicts senders that have been silent for longer than evictAfter.
func (l *Log) sender(incarnation, first uint64) *sender {
	o := l.senders[incarnation]
	if o == nil {
		now := l.now()
		for other, old := range l.senders {
			if other != l.self && now.Sub(old.lastSeen) > evictAfter {
				delete(l.senders, other)
				delete(l.reached, other)
				for sub := range l.subscribers {
					delete(sub.seen, other)
				}
			}
		}
		o = &sender{incarnation: incarnation, next: first, first: first}
		l.senders[incarnation] = o
	}
	o.lastSeen = l.now()
	return o
}

// release delivers a sender's next event to the subscribers.
func (l *Log) release(o *sender, e proto.Event) {
	incarnation := o.incarnation
	o.next = e.Number + 1
	o.since = time.Time{}
	limit := proto.VersionAt(l.now().Add(maxSkew))
	if e.OfFeed() && e.Version > limit { // a future version in the position would hide later feed events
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
			if o := l.senders[r.Incarnation]; o != nil {
				o.first = r.Event.Number + 1
			}
		}
		l.ring = append(make([]pastEvent, 0, 2*retained), l.ring[retained:]...) // catchUp may be reading the old ring
	}
	l.ring = append(l.ring, pastEvent{e, incarnation})
	if len(l.subscribers) == 0 {
		return
	}
	id := sync.OnceValue(l.reached.String) // computed once; most subscribers share this position
	for sub := range l.index.subscribersOf(e) {
		sub.offer(incarnation, e, l.reached, id)
	}
}

// last returns a record's latest event, if known.
func (l *Log) last(key proto.Key) (last last, known bool) {
	last, known = l.recent[key]
	if !known {
		last, known = l.older[key]
	}
	return last, known
}

// covers reports whether e is superseded by an already released update or deletion of its record. A version above limit
// comes from a bad clock and says nothing about order.
func (l last) covers(e proto.Event, limit proto.Version) bool {
	return l.dead && e.Dead() || !e.Dead() && e.Version <= l.version && l.version <= limit
}

// remember records e as its record's latest event. A deletion supersedes all versions up to the present. The oldest
// entries are evicted first, because a missing recent entry would stall the record's next event for maxWait, and with
// it all later events from the same sender.
func (l *Log) remember(e proto.Event, limit proto.Version) {
	if len(l.recent) >= maxRecent {
		l.recent, l.older = map[proto.Key]last{}, l.recent
	}
	if e.Dead() {
		l.recent[e.Key] = last{limit, true}
	} else {
		l.recent[e.Key] = last{e.Version, false}
	}
}

// reset sends a reset to all subscribers. Clients that later resume from an older ID are reset too.
func (l *Log) reset() {
	l.ring = nil
	for incarnation, o := range l.senders {
		o.first = o.next
		l.reached[incarnation] = o.next - 1
	}
	for sub := range l.subscribers {
		sub.reset(l.reached)
	}
}

// has reports whether the ring holds every event after p.
func (l *Log) has(p position) bool {
	if !l.joined && l.hasUnknownSender(p) {
		return false // once joined, the events may still arrive; see Subscriber.resetUnknown
	}
	for incarnation, o := range l.senders {
		if p[incarnation]+1 < o.first {
			return false
		}
	}
	return true
}

// hasUnknownSender reports whether p refers to an unknown sender.
func (l *Log) hasUnknownSender(p position) bool {
	for incarnation, number := range p {
		if incarnation != feed && number > 0 && l.senders[incarnation] == nil {
			return true
		}
	}
	return false
}

// CloseTenant closes the subscribers of a removed tenant, which would receive no events even if its name were reused.
func (l *Log) CloseTenant(tenant string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for sub := range l.subscribers {
		if slices.ContainsFunc(sub.topics, func(t Topic) bool { return t.tenant == tenant }) {
			sub.close(ErrEnded)
		}
	}
}

// Close closes the log and all subscribers.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.overdue != nil {
		l.overdue.Stop()
	}
	for sub := range l.subscribers {
		sub.close(ErrClosed)
	}
}
