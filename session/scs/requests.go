package scs

import (
	"context"
	"slices"
	"sync"

	"klatch/internal/sessiondb"
	"klatch/proto"
)

// maxLoaded bounds the sessions remembered per context, in case a context is long-lived. A request loads one session,
// or two if it calls SessionManager.MergeSession.
const maxLoaded = 4

// requests remembers the sessions that each HTTP request has loaded, so that a commit can be compared with them. scs
// passes its store nothing but a context to identify the request. All contexts that scs derives for one request share a
// Done channel, so that channel is the map key. The zero value is ready to use.
type requests struct {
	mu     sync.Mutex // guards loaded
	loaded map[<-chan struct{}][]loadedSession
}

// loadedSession is what the store remembers about a session that one request has loaded, saved or deleted.
type loadedSession struct {
	token     string
	content   []byte             // the encoded values as last loaded or saved (the snapshot); shared, so never modified
	version   proto.Version      // the last version of the session that is known to have had content
	proof     string             // tells the node which session and user the request has read (Klatch-Proof)
	user      string             // the user that Options.User finds in content
	bound     bool               // the node has recorded the same user for the session; see Store.load
	deleted   bool               // this request has deleted the session
	loggedOut bool               // commit.logOut could not save a logout, so the session was deleted instead
	last      *sessiondb.Session // what was stored when this request deleted it, if anything
}

// remember records the state of a session that a request has loaded, saved or deleted.
func (r *requests) remember(ctx context.Context, session loadedSession) {
	request := ctx.Done()
	if request == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.loaded == nil {
		r.loaded = map[<-chan struct{}][]loadedSession{}
	}
	known, begun := r.loaded[request]
	known = slices.DeleteFunc(known, func(g loadedSession) bool { return g.token == session.token })
	if len(known) == maxLoaded {
		known = slices.Delete(known, 0, 1)
	}
	r.loaded[request] = append(known, session)
	if !begun {
		context.AfterFunc(ctx, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.loaded, request)
		})
	}
}

// lookup returns what remember has recorded for token in the request that ctx belongs to. If there is nothing, the
// result has only its token set.
func (r *requests) lookup(ctx context.Context, token string) (_ loadedSession, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.loaded[ctx.Done()] {
		if g.token == token {
			return g, true
		}
	}
	return loadedSession{token: token}, false
}

// lastDeleted returns the last session that the request has loaded and then deleted.
func (r *requests) lastDeleted(ctx context.Context) (_ loadedSession, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range slices.Backward(r.loaded[ctx.Done()]) {
		if g.deleted {
			return g, true
		}
	}
	return loadedSession{}, false
}
