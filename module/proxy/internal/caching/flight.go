package caching

import (
	"context"
	"net/http"
	"time"

	"klatch/internal/concurrency/singleflight"
	"klatch/module/proxy/internal/httpcache"
)

// flightKey identifies a flight. Requests with the same key are collapsed.
type flightKey struct {
	cacheKey
	variant string // empty if the URL's Vary field is not yet known
	attempt int    // earlier flights for this variant that yielded nothing usable
}

// flight is an in-progress fetch shared by concurrent requests.
type flight struct {
	singleflight.Call // finishes when the response headers have arrived; the body may still be streaming

	key    flightKey
	epoch  uint64 // purge epoch at the start of the fetch
	cancel func() // cancels the origin request

	result result // set before Finish
	// separate applies to waiters that cannot use the result. Those with credentials at least this strong fetch their
	// own response; the rest may join another flight.
	separate httpcache.Credentials

	done chan struct{} // closed when the body is complete or has failed
	kept *object       // the complete response, or nil; set before done is closed
}

// result is the outcome of a fetch: a *wholeResponse, *staleResponse, *streamingResponse or *ownResponse.
type result interface{ isResult() }

// wholeResponse is a response with a complete body. It can be served to any matching request.
type wholeResponse struct {
	object *object
	source string // memory, disk or node; empty if just fetched or revalidated

	// own and cookies apply only to the request that started the flight.
	own     *object  // overrides object if the 304 had client-specific fields
	cookies []string // the origin's Set-Cookie values
}

// staleResponse is a stored response served because the origin failed.
type staleResponse struct {
	object *object
	status int // the origin's status, or 0 if there was no response
}

// streamingResponse is a response whose body is still arriving. It is stored once complete.
type streamingResponse struct {
	stored   *httpcache.Response
	replaced *object // the still-fresh response being reloaded, or nil
	shared   bool    // may be served to waiters
	original *http.Response
	trailer  http.Header // declared trailer names
	body     *spool
	first    *spoolReader // the initiator's reader, created before the spool drops any bytes
}

// ownResponse is private to the request that started the flight.
type ownResponse struct {
	response *http.Response
	object   *object // set instead of response after a revalidation
	reason   string  // why the response is not stored
}

func (*wholeResponse) isResult()     {}
func (*staleResponse) isResult()     {}
func (*streamingResponse) isResult() {}
func (*ownResponse) isResult()       {}

// flights tracks the fetches that requests and peers can still join.
type flights struct {
	opts  *Options
	cache *cache

	open singleflight.Group[flightKey, *flight]
}

// begin returns a flight that no other request can find.
func (g *flights) begin(key flightKey, epoch uint64) *flight {
	return &flight{
		Call: singleflight.Begin(g.opts.Now()),
		key:  key, epoch: epoch, separate: httpcache.Authorized, done: make(chan struct{}),
	}
}

// join joins the flight for key if it is still useful, and otherwise makes the caller the leader of a new one. A
// flight that is replaced continues for the requests that have already joined it.
func (g *flights) join(key flightKey, epoch uint64) (f *flight, leader bool) {
	now := g.opts.Now()
	old := g.open.Get(key)
	if old != nil && (old.isStale(now) || g.isPurged(old)) {
		g.close(old)
	}
	cutoff := singleflight.Cutoff{MaxAge: g.opts.Timeout, Now: now}
	return g.open.Join(key, cutoff, func() *flight { return g.begin(key, epoch) })
}

// isStale reports whether f's response has expired while its body is still arriving.
func (f *flight) isStale(now time.Time) bool {
	select {
	case <-f.Done():
		r, ok := f.result.(*streamingResponse)
		return ok && r.shared && r.stored.TTL(now) <= 0
	default:
		return false
	}
}

// close stops further requests from joining f. Call it before any client has the full response, or that client's
// reload could rejoin the flight and get the old page.
func (g *flights) close(f *flight) { g.open.Remove(f.key, f) }

// isPurged reports whether f's URL has been purged since f began.
func (g *flights) isPurged(f *flight) bool {
	return !g.cache.aliveSince(f.epoch, f.key.cacheKey, &httpcache.Response{})
}

// finish delivers the result or error to all waiters.
func (f *flight) finish(r result, err error) {
	f.result = r
	f.Finish(err)
}

// wait blocks until done is closed or ctx is done.
func wait(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
