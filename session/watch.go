package session

import (
	"context"

	"klatch/internal/clock"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/table"
)

// Watch returns a copy of ctx for a long-lived connection, such as a WebSocket or an event stream. While that context
// is live, the session does not idle out. Call cancel when the connection closes. When the context ends,
// [context.Cause] returns the cause of ctx or one of:
//
//   - [ErrGone]: the session has ended on any node, by a logout, a revocation, a login of another user or its absolute
//     timeout.
//   - [ErrReplaced], which wraps ErrGone: a login has replaced the secret, even if the user is the same. The browser
//     can reconnect with its new cookie. A handler that logs in should do so before it calls Watch.
//   - [ErrClosed]: the node is draining or closing. The client can reconnect to another one.
//   - A store error: the session could not be loaded, or has been unreadable for a minute.
//
// The middleware closes the hijacked connection or the event stream of a logged-in user when the session ends, unless
// the handler has called Watch.
//
// The context normally ends within milliseconds. If gossip is down, it takes up to 15 seconds.
//
// Watch may be called before or after the response starts, and after the handler has returned. For a connection that
// outlives the handler, ctx must not be the request's context; use [context.WithoutCancel]. Watch does not
// authenticate: if the visitor has no session when the response starts, the returned context ends only when ctx ends or
// the node shuts down. Watch does not refresh the session's values either; use [Manager.Load] for that.
func (cur *Current) Watch(ctx context.Context) (context.Context, context.CancelFunc) {
	c := stateOf(cur)
	ctx, cancel := context.WithCancelCause(ctx)
	stop := func() { cancel(nil) }
	if c.db == nil {
		cancel(ErrNoMiddleware)
		return ctx, stop
	}
	c.watched.Store(true)
	s, err := c.loaded()
	if err != nil {
		cancel(err)
		return ctx, stop
	}
	var id string
	if s != nil && s.Saved() {
		id = s.ID()
	}
	c.db.InFlight.GoWatch(func() { cancel(ErrClosed) }, func() {
		if id == "" {
			s, id = c.awaitSession(ctx)
		}
		if id != "" {
			cancel(c.db.InFlight.Watch(ctx, c.db.Key(id), s.Record(), false))
		}
		<-ctx.Done()
	})
	return ctx, stop
}

// awaitSession waits until the request has saved a new session, and returns that session and its ID. It returns nil and
// "" if the response starts without a session, or if ctx ends.
func (c *requestState) awaitSession(ctx context.Context) (s *sessiondb.Session, id string) {
	for {
		c.mu.Lock()
		s, responded := c.session, c.responded
		c.mu.Unlock()
		if s != nil && s.Saved() {
			return s, s.ID()
		}
		if responded || clock.Sleep(ctx, table.TickEvery) != nil {
			return nil, ""
		}
	}
}
