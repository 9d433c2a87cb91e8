package scs

import (
	"context"
	"slices"
	"sync"

	"klatch/internal/sessiondb"
)

// maxLoaded bounds the sessions remembered per context, in case a context is long-lived. A request loads one session,
// or two if it calls SessionManager.MergeSession.
const maxLoaded = 4

// requests remembers the sessions that each request has loaded. scs passes only a context between calls. The contexts
// that it derives for one request share a Done channel, which serves as the key. The zero value is ready to use.
type requests struct {
	mu     sync.Mutex // guards loaded
	loaded map[<-chan struct{}][]loadedSession
}

type loadedSession struct {
	token     string
	content   []byte // the request's snapshot; never modified, because the store shares these bytes
	proof     string
	user      string             // in content
	bound     bool               // klatch has the session under that user; see Store.load
	deleted   bool               // by this request
	loggedOut bool               // it was deleted in place of a commit without the user; see commit.logOut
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

// lookup returns the state that the request last loaded or saved.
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
