package klatch

import (
	"context"
	"errors"
	"iter"

	"klatch/internal/events"
	"klatch/internal/node"
	"klatch/internal/sessionhttp"
	"klatch/internal/tenant"
	"klatch/proto"
	"klatch/session"
)

var (
	// ErrNoSuchTenant is returned if the tenant does not exist, or was removed during the request.
	ErrNoSuchTenant = tenant.ErrNotFound

	// ErrTenantRequired is returned if a call could be meant for any of several tenants; see [Tenant].
	ErrTenantRequired = sessionhttp.ErrTenantRequired
)

// Tenant gives access to one tenant's sessions, documents and events. Get one from [Node.Tenant]. It acts on that
// tenant even during another tenant's request. It is safe for concurrent use.
//
// The methods of the same names on [Node] take the tenant from the context of each call:
//
//   - In a request that has passed through the node's Middleware, it is the request's tenant. For work that outlives
//     the request, keep the tenant with [context.WithoutCancel].
//   - In any other request of an [net/http.Server], and in the load function of a [Cache], the tenant is unknown. The
//     call fails with [ErrTenantRequired], unless the cluster has only the default tenant.
//   - Otherwise, as with [context.Background], it is the default tenant.
type Tenant struct {
	scope     any // a *node.Scope; see docs/contributing/architecture.md#keeping-klatch-cheap-to-import
	sessions  *session.Manager
	documents Documents
}

func newTenant(scope *node.Scope) *Tenant {
	t := &Tenant{scope: scope, sessions: (*session.Manager)(sessionhttp.NewHandle(scope))}
	t.documents.tenant = t
	return t
}

func scopeOf(t *Tenant) *node.Scope { return t.scope.(*node.Scope) }

// Sessions returns the tenant's sessions.
func (t *Tenant) Sessions() *session.Manager { return t.sessions }

// Documents returns the tenant's documents.
func (t *Tenant) Documents() *Documents { return &t.documents }

// Event describes a change made on any node in the cluster.
type Event struct {
	// Cause is "created", "changed", "destroyed", "expired" or "rotated". The special cause "reset" means that events
	// may have been lost; the subscriber should reload the sessions and documents that it is watching.
	Cause string

	Session  string // ID of the changed session, if any
	User     string // the user whose data changed, if any
	Document string // ID of the changed document, if any

	// Version is the new version of the session or document, or zero if it was deleted.
	Version proto.Version

	URLs []string // paths whose cached responses have changed
}

// Events subscribes to subsequent changes on all nodes. A topic is "session:ID", "user:NAME" for all of a user's
// sessions, "document:ID", "url:/PATH", or "tenant" for everything. The returned iterator ends when ctx is done, the
// tenant is removed or the node is closed. Events fails if a topic is invalid or there are too many subscribers.
//
// Session events include the session ID. The ID is not a credential, but check that a client is authorized to see
// events before forwarding them to it.
func (t *Tenant) Events(ctx context.Context, topics ...string) (iter.Seq[Event], error) {
	if len(topics) == 0 {
		return nil, errors.New("klatch: Events needs a topic, such as user:ann")
	}
	scope := scopeOf(t)
	selected, err := scope.Tenant(ctx)
	if err != nil {
		return nil, err
	}
	subscriber, err := scope.Subscribe(selected, topics)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, subscriber.Close) // in case the caller never iterates
	return func(yield func(Event) bool) {
		defer func() {
			stop()
			subscriber.Close()
		}()
		for {
			e, err := subscriber.Next(ctx)
			if errors.Is(err, events.ErrSlow) { // resubscribe, and report the gap as a reset
				var again *events.Subscriber
				if again, err = scope.Subscribe(selected, topics); err == nil {
					subscriber = again
					e = events.Event{Reset: true}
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
