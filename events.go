package klatch

import (
	"context"
	"errors"
	"iter"

	"klatch/internal/events"
	"klatch/proto"
)

// Event reports a change on any node of the cluster.
type Event struct {
	// Cause is "created", "changed", "destroyed", "expired" or "rotated". The cause "reset" means that events may be missing.
	// Then read the sessions and documents that you follow again.
	Cause string

	Session  string // the id of the changed session; empty for other events
	User     string // the user whose data has changed; empty if there is none
	Document string // the id of the changed document; empty for other events

	// Version is the version of the session or document after the change. It is zero if the session or document was removed.
	Version proto.Version

	URLs []string // paths whose cached responses have changed
}

// Events returns the changes on all nodes from now on. A topic is "session:ID", "principal:USER" for all sessions of a user,
// "document:ID", "url:/PATH", or "tenant" for all changes. Range over the result. The loop ends when ctx ends or the node
// closes. Events returns an error if a topic is unknown or there are too many followers.
//
// The events of a session contain its id. The id gives no access to the session. But before you pass events on to a client, check
// that this client may see them.
func (n *Node) Events(ctx context.Context, topics ...string) (iter.Seq[Event], error) {
	if len(topics) == 0 {
		return nil, errors.New("klatch: Events needs a topic, such as principal:ann")
	}
	subscriber, err := n.node().Subscribe(topics...)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, subscriber.Close) // also if the caller never ranges over the result
	return func(yield func(Event) bool) {
		defer func() {
			stop()
			subscriber.Close()
		}()
		for {
			e, err := subscriber.Next(ctx)
			if errors.Is(err, events.ErrSlow) { // follow again from now, and report the missing events as a reset
				var again *events.Subscriber
				if again, err = n.node().Subscribe(topics...); err == nil {
					subscriber, e = again, events.Event{Reset: true}
				}
			}
			if err != nil || !yield(newEvent(e)) {
				return
			}
		}
	}, nil
}

func newEvent(e events.Event) Event {
	if e.Reset {
		return Event{Cause: "reset"}
	}
	public := Event{Cause: e.Cause.String(), User: e.User, URLs: e.URLs}
	switch e.Key.Kind {
	case proto.KindSession:
		public.Session, public.Version = e.Key.ID, e.Version
	case proto.KindDocument:
		public.Document, public.Version = e.Key.ID, e.Version
	}
	return public
}
