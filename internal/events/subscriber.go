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
	// ErrSlow is returned to a subscriber that has fallen too far behind. The client may resubscribe with its last ID.
	ErrSlow = errors.New("subscriber is too slow")
	// ErrClosed is returned when the log is closed, for example because its node drains.
	ErrClosed = errors.New("the node publishes no more events")
	// ErrEnded is returned when the subscriber's tenant has been removed.
	ErrEnded = errors.New("the tenant was removed")
	// ErrBusy is returned when the node has too many subscribers.
	ErrBusy = errors.New("too many subscribers")
)

const (
	// maxAhead is the number of events buffered per subscriber.
	maxAhead = 256
	// maxSubscribers caps the subscribers per node.
	maxSubscribers = 10_000
)

// Event is an event or a reset, as delivered to a subscriber.
type Event struct {
	proto.Event
	ID string // pass to Subscribe on any node to resume after this event
	// Reset means that events may have been missed, and the client must reread its records. The embedded event is then
	// empty.
	Reset bool
}

// Subscriber receives the events of its topics.
type Subscriber struct {
	log    *Log
	topics []Topic
	seen   position // the position resumed from; events up to it are not redelivered
	missed []Event  // backlog between seen and the Subscribe call; consumed by Next

	events chan Event // closed when the subscription ends
	err    error      // why the subscription ended; set before events is closed
}

// Subscribe subscribes to topics. If lastID is not empty, the subscriber first receives the events after that ID, or a
// reset if this node does not have them all.
func (l *Log) Subscribe(topics []Topic, lastID string) (*Subscriber, error) {
	f := &Subscriber{log: l, topics: topics, events: make(chan Event, maxAhead)}
	ring, at, err := l.admit(f, lastID)
	if err != nil {
		return nil, err
	}
	f.catchUp(ring, at) // outside the lock, because many clients may reconnect at once
	return f, nil
}

// admit registers a subscriber. If it resumes from a valid ID, admit returns the retained events, which are immutable,
// and the ID's position. Otherwise both are nil.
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
	if l.hasUnknownSender(f.seen) {
		time.AfterFunc(maxWait, f.resetUnknown)
	}
	return l.ring, at, nil
}

// catchUp collects the events in ring after the client's position, or queues a reset if there are too many.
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

// Next blocks until the next event. It fails with ErrSlow, ErrEnded, ErrClosed or the context's cause.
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

// Close ends the subscription.
func (f *Subscriber) Close() {
	f.log.mu.Lock()
	defer f.log.mu.Unlock()
	f.close(ErrClosed)
}

// resetUnknown resets the subscriber if its position refers to a sender that is still unknown, since there is no
// telling which of that sender's events the client missed.
func (f *Subscriber) resetUnknown() {
	f.log.mu.Lock()
	defer f.log.mu.Unlock()
	if _, ok := f.log.subscribers[f]; ok && f.log.hasUnknownSender(f.seen) {
		f.reset(f.log.reached)
	}
}

func (f *Subscriber) covers(e proto.Event) bool {
	return slices.ContainsFunc(f.topics, func(t Topic) bool { return t.covers(e) })
}

// offer delivers an event that matches a topic and that the client has not seen. id returns the event ID for fresh
// subscribers; a resumed subscriber gets an ID merged with its earlier position. The caller holds the log's lock, here
// and in all methods below.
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

// position merges this node's position with what the client has seen on other nodes.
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
