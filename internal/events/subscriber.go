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
	s := &Subscriber{log: l, topics: topics, events: make(chan Event, maxAhead)}
	ring, at, err := l.admit(s, lastID)
	if err != nil {
		return nil, err
	}
	s.catchUp(ring, at) // outside the lock, because many clients may reconnect at once
	return s, nil
}

// admit registers a subscriber. If it resumes from a valid ID, admit returns the retained events, which are immutable,
// and the ID's position. Otherwise both are nil.
func (l *Log) admit(s *Subscriber, lastID string) (ring []pastEvent, at position, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, nil, ErrClosed
	case len(l.subscribers) >= maxSubscribers:
		return nil, nil, ErrBusy
	}
	l.subscribers[s] = true
	l.index.add(s)
	if lastID == "" {
		return nil, nil, nil
	}
	at, ok := parsePosition(lastID)
	if !ok || !l.has(at) {
		s.reset(l.reached)
		return nil, nil, nil
	}
	s.seen = maps.Clone(at)
	if l.hasUnknownSender(s.seen) {
		time.AfterFunc(maxWait, s.resetUnknown)
	}
	return l.ring, at, nil
}

// catchUp collects the events in ring after the client's position, or queues a reset if there are too many.
func (s *Subscriber) catchUp(ring []pastEvent, at position) {
	tooMuch := false
	for _, r := range ring {
		seen := at.has(r.Incarnation, r.Event)
		at.reach(r.Incarnation, r.Event)
		if seen || tooMuch || !s.covers(r.Event) {
			continue
		}
		tooMuch = len(s.missed) == maxAhead
		if !tooMuch {
			s.missed = append(s.missed, Event{Event: r.Event, ID: at.String()})
		}
	}
	if tooMuch {
		s.missed = []Event{{Reset: true, ID: at.String()}}
	}
}

// Next blocks until the next event. It fails with ErrSlow, ErrEnded, ErrClosed or the context's cause.
func (s *Subscriber) Next(ctx context.Context) (Event, error) {
	if len(s.missed) > 0 {
		e := s.missed[0]
		s.missed = s.missed[1:]
		return e, nil
	}
	select {
	case e, ok := <-s.events:
		if !ok {
			return Event{}, s.err
		}
		return e, nil
	case <-ctx.Done():
		return Event{}, context.Cause(ctx)
	}
}

// Close ends the subscription.
func (s *Subscriber) Close() {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	s.close(ErrClosed)
}

// resetUnknown resets the subscriber if its position refers to a sender that is still unknown, since the client
// may have missed any of that sender's events.
func (s *Subscriber) resetUnknown() {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	if s.log.subscribers[s] && s.log.hasUnknownSender(s.seen) {
		s.reset(s.log.reached)
	}
}

func (s *Subscriber) covers(e proto.Event) bool {
	return slices.ContainsFunc(s.topics, func(t Topic) bool { return t.covers(e) })
}

// offer delivers an event of one of the topics, unless the client has seen it. id returns the event ID for fresh
// subscribers; a resumed subscriber gets an ID merged with its earlier position. The caller holds the log's lock, here
// and in all methods below.
func (s *Subscriber) offer(incarnation uint64, e proto.Event, reached position, id func() string) {
	if s.seen.has(incarnation, e) {
		return
	}
	if len(s.seen) > 0 {
		id = s.position(reached).String
	}
	s.push(Event{Event: e, ID: id()})
}

func (s *Subscriber) reset(reached position) {
	s.seen = nil
	s.push(Event{Reset: true, ID: reached.String()})
}

// position merges this node's position with what the client has seen on other nodes.
func (s *Subscriber) position(reached position) position {
	at := maps.Clone(reached)
	for incarnation, number := range s.seen {
		at[incarnation] = max(at[incarnation], number)
	}
	return at
}

func (s *Subscriber) push(e Event) {
	select {
	case s.events <- e:
	default:
		s.close(ErrSlow)
	}
}

func (s *Subscriber) close(err error) {
	if s.log.subscribers[s] {
		delete(s.log.subscribers, s)
		s.log.index.remove(s)
		s.err = err
		close(s.events)
	}
}
