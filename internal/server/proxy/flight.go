package proxy

import (
	"context"
	"net/http"

	"klatch/httpcache"
	"klatch/internal/sys/singleflight"
)

// flightKey is the key of a flight. Requests with the same key wait for one flight.
type flightKey struct {
	cacheKey
	variant string // the variant that the requests need; empty if the node does not know yet by which fields the responses vary
	attempt int    // how many flights the requests have waited for in vain, although these were for the same variant
}

// flight is one fetch, with all requests that wait for it.
type flight struct {
	singleflight.Call // finishes when the response headers have arrived; the body may still be streaming

	key    flightKey
	epoch  uint64 // the purge epoch when the fetch began
	cancel func() // ends the request to the origin

	result result // set before Finish
	// separate decides what a waiting request does if it cannot use the result. If its credentials are at least as strong as
	// separate, it fetches its own response. Otherwise it may wait for another flight.
	separate httpcache.Credentials

	done chan struct{} // closed when the body has arrived or broken off
	kept *object       // the response with its whole body, or nil if there is none; set before done is closed
}

// result is the response that a fetch has brought: a *wholeResponse, *staleResponse, *streamingResponse or *ownResponse.
type result interface{ isResult() }

// wholeResponse is a response whose whole body has arrived. It may answer all requests that it matches.
type wholeResponse struct {
	object *object
	source string // memory, disk or node; empty if the origin has just sent or validated the object

	// Own and cookies are only for the request that started the flight.
	own     *object  // if not nil, the response for this request: the 304 had fields for this client alone
	cookies []string // Set-Cookie of the origin's response
}

// staleResponse is a stored response that is used because the origin has failed.
type staleResponse struct {
	object *object
	status int // the origin's status, or 0 if there was no response
}

// streamingResponse is a response whose body is still arriving. It is stored when the body is whole.
type streamingResponse struct {
	stored   *httpcache.Response
	replaced *object // the stored response if it was still fresh when a client reloaded it, or nil
	shared   bool    // whether the response may answer requests that have waited
	original *http.Response
	trailer  http.Header // the names of the trailers
	body     *spool
	first    *spoolReader // reads body for the request that started the flight; made before the spool drops any bytes
}

// ownResponse is for the request that started the flight, and for no other.
type ownResponse struct {
	response *http.Response
	object   *object // set instead of response if the origin has validated a stored response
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

// closeFlight stops further requests from joining f. Call it before a client has the whole response: otherwise its
// next request could join the same flight, and a reload would get the old page.
func (p *Proxy) closeFlight(f *flight) { p.flights.Remove(f.key, f) }

// finish hands the result, or the error, to all requests that wait.
func (f *flight) finish(r result, err error) {
	f.result = r
	f.Finish(err)
}

// wait waits until a channel is closed or ctx ends.
func wait(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
