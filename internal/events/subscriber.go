package events

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"klatch/proto"
)

var (
	// ErrSlow is returned to a follower that does not read its events in time. The client may call Subscribe again with its last id.
	ErrSlow = errors.New("the follower is too slow")
	// ErrClosed is returned when the log is closed, for example because its node drains.
	ErrClosed = errors.New("the node publishes no more events")
	// ErrEnded is returned when the follower's tenant was removed.
	ErrEnded = errors.New("the tenant was removed")
	// ErrBusy is returned when the node has too many followers.
	ErrBusy = errors.New("too many followers")
)

const (
	// maxAhead is how many events may wait for one follower.
	maxAhead = 256
	// maxSubscribers is the maximum number of followers on a node.
	maxSubscribers = 10_000
)

// Event is an event for a follower, or a reset.
type Event struct {
	proto.Event
	ID string // to get the later events, pass this id to Subscribe on any node
	// Reset says that events may be missing, and that the client must read the records again. A reset contains no event.
	Reset bool
}

// Subscriber receives the events of its topics.
type Subscriber struct {
	log    *Log
	topics []Topic
	seen   position // the client's position when it called Subscribe; events up to here are not delivered again
	missed []Event  // the events between seen and the call of Subscribe; only Next uses them

	events chan Event // closed when the follower ends
	err    error      // why the follower ended; set before events is closed
}

// Subscribe starts to deliver the events of the topics. lastID is the id of the last event that the client has seen, or empty. If
// there is a lastID, the follower first gets the events after it. If this node does not have all of them, the follower gets a
// reset.
func (l *Log) Subscribe(topics []Topic, lastID string) (*Subscriber, error) {
	f := &Subscriber{log: l, topics: topics, events: make(chan Event, maxAhead)}
	ring, at, err := l.admit(f, lastID)
	if err != nil {
		return nil, err
	}
	f.catchUp(ring, at) // without the lock, because many clients may connect again at the same time
	return f, nil
}

// admit adds a follower. If the client continues from a valid id, admit returns the recent events and the position in this id.
// Otherwise it returns nil. The events in the returned slice do not change any more.
func (l *Log) admit(f *Subscriber, lastID string) (ring []released, at position, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, nil, ErrClosed
	case len(l.subscribers) >= maxSubscribers:
		return nil, nil, ErrBusy
	}
	l.subscribers[f] = struct{}{}
	if lastID == "" {
		return nil, nil, nil
	}
	at, ok := parsePosition(lastID)
	if !ok || !l.has(at) {
		f.reset(l.reached)
		return nil, nil, nil
	}
	f.seen = maps.Clone(at)
	if l.unheard(f.seen) {
		time.AfterFunc(maxWait, f.resetUnknown)
	}
	return l.ring, at, nil
}

// catchUp collects the events that the client has missed. ring has the recent events of this node, and at is the position of the
// client. If the client has missed too many events, it gets a reset instead.
func (f *Subscriber) catchUp(ring []released, at position) {
	tooMuch := false
	for _, r := range ring {
		seen := at.has(r.incarnation, r.event)
		at.reach(r.incarnation, r.event)
		if seen || tooMuch || !f.covers(r.event) {
			continue
		}
		if tooMuch = len(f.missed) == maxAhead; !tooMuch {
			f.missed = append(f.missed, Event{Event: r.event, ID: at.String()})
		}
	}
	if tooMuch {
		f.missed = []Event{{Reset: true, ID: at.String()}}
	}
}

// Next waits for the next event. It fails with ErrSlow, ErrEnded or ErrClosed, or with the cause of ctx when ctx ends.
func (f *Subscriber) Next(ctx context.Context) (Event, error) {
	if len(f.missed) > 0 {
		e := f.missed[0]
		f.missed = f.missed[1:]
		return e, nil
	}
	select {
	case e, ok := <-f.events:
		if !ok {
			return Event{}, f.err
		}
		return e, nil
	case <-ctx.Done():
		return Event{}, context.Cause(ctx)
	}
}

// Close ends the follower.
func (f *Subscriber) Close() {
	f.log.mu.Lock()
	defer f.log.mu.Unlock()
	f.close(ErrClosed)
}

// resetUnknown resets a follower if its position names an origin that this node still does not know. This node then cannot know
// which later events of that origin the client has missed.
func (f *Subscriber) resetUnknown() {
	f.log.mu.Lock()
	defer f.log.mu.Unlock()
	if _, ok := f.log.subscribers[f]; ok && f.log.unheard(f.seen) {
		f.reset(f.log.reached)
	}
}

func (f *Subscriber) covers(e proto.Event) bool {
	return slices.ContainsFunc(f.topics, func(t Topic) bool { return t.covers(e) })
}

// offer delivers an event, unless the client has seen it or does not follow its topic. id returns the id of the event for clients
// that have called Subscribe without an id. For other clients, offer makes an id that also contains their earlier position. The
// caller holds the lock of the log, here and in all functions below.
func (f *Subscriber) offer(incarnation uint64, e proto.Event, reached position, id func() string) {
	if f.seen.has(incarnation, e) || !f.covers(e) {
		return
	}
	if len(f.seen) > 0 {
		id = f.position(reached).String
	}
	f.push(Event{Event: e, ID: id()})
}

func (f *Subscriber) reset(reached position) {
	f.seen = nil
	f.push(Event{Reset: true, ID: reached.String()})
}

// position returns the follower's position: what this node has released, and what the client has seen on other nodes.
func (f *Subscriber) position(reached position) position {
	at := maps.Clone(reached)
	for incarnation, number := range f.seen {
		at[incarnation] = max(at[incarnation], number)
	}
	return at
}

func (f *Subscriber) push(e Event) {
	select {
	case f.events <- e:
	default:
		f.close(ErrSlow)
	}
}

func (f *Subscriber) close(err error) {
	if _, ok := f.log.subscribers[f]; ok {
		delete(f.log.subscribers, f)
		f.err = err
		close(f.events)
	}
}
