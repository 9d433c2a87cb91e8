package proxy

import (
	"context"
	"net/http"

	"klatch/httpcache"
	"klatch/internal/singleflight"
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

// wholeResponse is a response whose body can be read at any offset. It can be served to any matching request.
type wholeResponse struct {
	object *object
	source string // memory, disk or node; empty if just fetched or revalidated
	// receive is set if the body has yet to be written to the object's file. It does that, and stores the object.
	receive func()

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

func (p *Proxy) newFlight(key flightKey, epoch uint64) *flight {
	return &flight{
		Call: singleflight.Begin(p.opts.Now()),
		key:  key, epoch: epoch, separate: httpcache.Authorized, done: make(chan struct{}),
	}
}

// closeFlight stops further requests from joining f. Call it before any client has the full response, or that client's
// reload could rejoin the flight and get the old page.
func (p *Proxy) closeFlight(f *flight) { p.flights.Remove(f.key, f) }

// isPurged reports whether f's URL has been purged since f began.
func (p *Proxy) isPurged(f *flight) bool {
	return !p.aliveSince(f.epoch, f.key.cacheKey, &httpcache.Response{})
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
