package session

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
	"klatch/proto"
)

// requestState is the state of one request's session.
type requestState struct {
	Current // what the handler gets; it points back to this state
	arrival

	late atomic.Bool // the handler has tried to modify the session after the response had started

	// mu guards the fields below. It is held during a load or save, so concurrent changes are ordered around it.
	mu      sync.Mutex
	stage   stage
	loadErr error // set in the stages failed and failureReported

	session *sessiondb.Session // what the handler sees; nil if the visitor has none
	visited *sessiondb.Session // the session of the request's cookie, even after a logout
	storage sessiondb.Session  // the memory behind visited, which saves an allocation per request

	next      pendingSave
	lock      requestLock
	keeper    keeper
	setCookie bool // the browser's cookie is outdated, so the response replaces or deletes it
	responded bool // the response has started, so nothing more is saved
}

// arrival is what is known when a request arrives. It never changes.
type arrival struct {
	db       *sessiondb.Manager   // nil without the middleware
	tenant   *sessionhttp.Binding // if it has a TenantErr, db is not the request's
	readOnly bool                 // the request must not modify the session
	request  *http.Request
	routed   *http.Request // the handler's copy of request, in which a router sets the pattern
	cookies  []string      // the Cookie header, which the handler may modify in request
	began    proto.Version // the time of arrival, to compare with that of a login
	writer   *responseWriter
}

// stage is how far a request has got with loading its session.
//
//	unloaded ──▶ pinned ──▶ inUse ◀── ready
//	    │          │          │
//	    └──────────┴──────────┴──▶ failed ──▶ failureReported
//
// A request can skip pinned. A session in use fails only if a stalled upload cannot get its lock back. The one way back
// is that of a logout, which loads the session again if an overloaded node has refused the load; see loadForLogout.
type stage uint8

const (
	// unloaded: the request has a cookie, and its handler has not used the session.
	unloaded stage = iota
	// pinned is like unloaded, but the request is slow, so its session is kept alive in the background.
	pinned
	// ready: the handler has not used the session, and nothing is left to load. The request has no cookie, or its path
	// is locked, so that the middleware has loaded the session.
	ready
	// inUse: the handler has used the session, so the response may be personal.
	inUse
	// failed: the session could not be loaded, and reads as empty. The handler may take the visitor for a guest, so an
	// error page replaces its response.
	failed
	// failureReported is like failed, but the handler has got the error, and is responsible for the response.
	failureReported
)

func (s stage) needsLoad() bool { return s == unloaded || s == pinned }

// used reports whether the handler has asked for the session.
func (s stage) used() bool { return s >= inUse }

// pendingSave is what the next save does besides storing the session's attributes.
type pendingSave struct {
	login    *sessiondb.Login   // if set, the session gets a new secret
	remember bool               // that login's cookie outlives the browser session
	ended    *sessiondb.Session // if set, this session is deleted, because the handler has logged out
	// endedProof is that session's proof, which tells the node what the request has read (Klatch-Proof in the HTTP
	// API). It is kept after the save: if the handler logs in again, that login must not undo another request's logout.
	endedProof string
}

// requestLock is a request's hold on its session's lock.
type requestLock struct {
	lease *sessiondb.Lease // nil unless the request has taken the lock
	since time.Time        // when Tick first saw that the lock was held
	lost  error            // why the request no longer has the lock that it relies on; the next save returns it

	blocks int // calls of WithLock in progress

	// outerTurn lets one goroutine of the request at a time enter WithLock; nested blocks use another semaphore. It is
	// created on first use. requestState.mu cannot guard that, because a block holds mu while it waits for the lock.
	outerTurn chan struct{}
	outerOnce sync.Once
}

// keeper keeps the session of a slow request from expiring; see Tick.
type keeper struct {
	tracking sessiondb.Tracking
	lastUse  time.Time // when the request arrived, or last kept its session alive
	ticked   bool      // Tick has run, so the request is slow if it runs again
}

// stateOf returns the state behind cur.
func stateOf(cur *Current) *requestState {
	if cur.state == nil {
		return &requestState{arrival: arrival{tenant: new(sessionhttp.Binding)}, stage: ready}
	}
	return cur.state.(*requestState)
}

// failLoad makes the session unusable for the rest of the request. The caller must hold c.mu.
func (c *requestState) failLoad(err error) {
	c.stage = failed
	c.loadErr = err
}

// reportLoad returns the error of a failed load, for the handler. The caller must hold c.mu.
func (c *requestState) reportLoad() error {
	if c.stage == failed {
		c.stage = failureReported
	}
	return c.loadErr
}
