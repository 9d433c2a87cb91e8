package session

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/inflight"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessionhttp"
	"klatch/proto"
)

// requestState is everything that the middleware tracks for one HTTP request: its session, its lock, and what remains
// to be saved.
type requestState struct {
	Current // what From returns to the handler; Current.state points back to this requestState
	arrival

	late atomic.Bool // the handler has tried to modify the session after the response had started

	watched atomic.Bool // the handler has called Watch

	// mu guards the fields below. It is held during a load or save, so concurrent changes are ordered around it.
	mu      sync.Mutex
	stage   stage
	loadErr error // why the session could not be loaded; set if stage is failed or failureReported

	session *sessiondb.Session // what the handler sees; nil if the visitor has none
	visited *sessiondb.Session // the session that the request's cookie led to; a logout does not clear this field
	storage sessiondb.Session  // the session is loaded into this field, which saves an allocation per request

	next      pendingSave
	lock      requestLock
	keeper    keeper
	setCookie bool // the browser's cookie is outdated, so the response replaces or deletes it
	responded bool // the response has started, so nothing more is saved
}

// arrival holds the facts about a request that the middleware records before the handler runs. They never change.
type arrival struct {
	db       *sessiondb.Manager   // the tenant's sessions; nil if the request did not pass through the middleware
	tenant   *sessionhttp.Binding // if tenant.TenantErr is set, the tenant is unknown, and db only supplies settings
	readOnly bool                 // the request must not modify the session
	request  *http.Request
	routed   *http.Request // the handler's copy of request, in which a router sets the pattern
	cookies  []string      // the Cookie header as it arrived; the handler may later change request.Header
	began    proto.Version // when the request arrived; shows whether it began before a concurrent login
	writer   *responseWriter
	turns    *sessionhttp.Turns // nil unless the request may take turns, has a cookie, and may modify its session
}

// stage is how far a request has got with loading its session.
//
//	unloaded ──▶ pinned ──▶ inUse ◀── ready
//	    │          │          │
//	    └──────────┴──────────┴──▶ failed ──▶ failureReported
//
// A request can skip pinned. It goes from inUse to failed only if it has released its lock during a stalled upload, and
// cannot get the lock back. Only a logout goes back to unloaded, to repeat a load that has failed because of overload
// or a wrong clock; see loadForLogout.
type stage uint8

const (
	// unloaded: the request has a cookie, and its handler has not used the session.
	unloaded stage = iota
	// pinned: the handler has not used the session yet, but the request is slow. The session is therefore looked up in
	// the background and kept from expiring; see pin.
	pinned
	// ready: the handler has not used the session, and nothing is left to load. Either the request has no cookie, or it
	// is on a locked path, where the middleware loads the session before the handler runs.
	ready
	// inUse: the handler has used the session, so the response may contain the visitor's data.
	inUse
	// failed: the session could not be loaded, and reads as empty. The handler may take the visitor for a guest, so an
	// error page replaces its response.
	failed
	// failureReported: the session could not be loaded, and a method such as Load has returned that error to the
	// handler. The handler's response is then sent, instead of an error page.
	failureReported
)

func (s stage) needsLoad() bool { return s == unloaded || s == pinned }

// used reports whether the handler has asked for the session.
func (s stage) used() bool { return s >= inUse }

// pendingSave is what the next save does besides storing the session's attributes.
type pendingSave struct {
	login    *sessiondb.Login   // if set, the save is a login or rotation: the session gets a new secret
	remember bool               // the cookie of the next login outlives the browser session; see Current.Remember
	ended    *sessiondb.Session // if set, this session is deleted, because the handler has logged out
	// endedProof records what the request had read from the session that it logged out of (Klatch-Proof in the HTTP
	// API). It is not cleared by the save. If the handler then logs the same user in again, the node uses the proof to
	// refuse that login if another request has also logged the user out.
	endedProof string
}

// requestLock is a request's hold on its session's lock.
type requestLock struct {
	lease *locks.Lease // the lock itself; nil unless the request has taken it
	since time.Time    // when Tick first saw that the lock was held
	lost  error        // set if the lock was held too long or could not be retaken; fails the next save

	blocks int // calls of WithLock in progress

	// outerTurn is a semaphore that lets one goroutine of the request at a time enter WithLock. Nested calls of
	// WithLock use another semaphore; see blockTurn. outerOnce creates outerTurn on first use. requestState.mu cannot
	// guard the creation, because another goroutine may hold mu for as long as it waits for the session's lock.
	outerTurn chan struct{}
	outerOnce sync.Once
}

// keeper holds the fields that Tick needs to keep the session of a slow request from expiring.
type keeper struct {
	tracking inflight.Tracking
	lastUse  time.Time // when the request arrived, or last kept its session alive
	ticked   bool      // Tick has run before, so the request has lasted for at least one tick interval
}

// stateOf returns the requestState of cur, or an empty one if the request did not pass through the middleware.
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

// reportLoad returns the error of a failed load, or nil, and notes that the handler has been given that error. The
// middleware then sends no error page of its own. The caller must hold c.mu.
func (c *requestState) reportLoad() error {
	if c.stage == failed {
		c.stage = failureReported
	}
	return c.loadErr
}
