package gorilla

import (
	"context"
	"net/http"
	"sync"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
)

// requestTurns has the turns of the actions in flight that have not passed through klatch's middleware. The zero value
// is ready to use.
type requestTurns struct {
	// all maps the address of a request's first Cookie header to its *sessionhttp.Turns. Routers copy a request and
	// derive contexts from it, but all copies share that header.
	all sync.Map
}

// of returns the turns of r, which are nil if it takes none.
//
// The middleware ends them when the response starts. Without it, only the request's context can end them, so a request
// that no http.Server has received takes none. A test's context, for example, outlasts its requests.
func (t *requestTurns) of(r *http.Request) *sessionhttp.Turns {
	if !sessionhttp.MayTakeTurns(r) {
		return nil
	}
	ctx, cookies := r.Context(), r.Header["Cookie"]
	if turns := sessionhttp.TurnsOf(ctx); turns != nil {
		return turns
	}
	if len(cookies) == 0 || ctx.Done() == nil || ctx.Value(http.ServerContextKey) == nil {
		return nil
	}
	entry, known := t.all.LoadOrStore(&cookies[0], new(sessionhttp.Turns).Begin(r, r))
	turns := entry.(*sessionhttp.Turns)
	if !known {
		context.AfterFunc(ctx, func() {
			turns.End()
			t.all.Delete(&cookies[0])
		})
	}
	return turns
}

// commit saves a session that keeps its ID and its user, and reports the result to turns.
func (v *view) commit(
	ctx context.Context, db *sessiondb.Manager, turns *sessionhttp.Turns, req sessiondb.Request,
) error {
	changed := v.session.Pending()
	req.InTurn = turns.InTurn(v.session.ID())
	err := db.Commit(ctx, v.session, req)
	if err != nil {
		turns.Failed(v.session.ID(), err)
	} else if changed {
		turns.Saved(db, v.session, req.Response, false)
	}
	return err
}
