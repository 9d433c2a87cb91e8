package caching

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"go.uber.org/zap"

	"klatch/module/proxy/internal/httpcache"
)

var (
	// errNotShared ends a flight when a peer reports that responses for the URL are not shareable. Each request then
	// fetches its own.
	errNotShared = errors.New("responses for this URL are not shared")
	errTruncated = errors.New("origin response truncated")
)

// fetcher obtains the response of a flight from the nearest source, and stores it.
type fetcher struct {
	opts    *Options
	tasks   *tasks
	cache   *cache
	flights *flights
	peers   *peers
	origin  *originClient
}

// run executes a flight: it fetches the response, delivers it to the waiters and stores it.
func (fe *fetcher) run(m *miss, f *flight, out *http.Request) {
	// The fetch outlives the client, since other requests may be waiting and the response will be cached.
	ctx, cancel := context.WithCancel(context.WithoutCancel(out.Context()))
	f.cancel = cancel
	defer context.AfterFunc(fe.tasks.life, cancel)()
	defer close(f.done)
	defer fe.flights.close(f)
	defer fe.recoverFlight(f)

	result, err := fe.fetch(ctx, m, f, out)
	switch r := result.(type) {
	case *ownResponse:
		context.AfterFunc(out.Context(), cancel) // not shareable, so cancel along with the request
		fe.origin.watchUncacheable(m, r.response, cancel)
		fe.flights.close(f)
		f.finish(r, nil)
	case *streamingResponse:
		defer cancel()
		r.first, _ = r.body.reader(out.Context()) // cannot fail: nothing has been dropped yet
		f.finish(r, nil)
		f.kept = fe.receive(m, f, r)
	default:
		defer cancel()
		fe.flights.close(f)
		f.finish(result, err)
	}
}

// recoverFlight fails a flight whose fetch panicked, so that an origin response cannot crash the node.
func (fe *fetcher) recoverFlight(f *flight) {
	cause := recover()
	if cause == nil {
		return
	}
	f.cancel()
	fe.opts.Logger.Error("panic during fetch; this is a bug in klatch", zap.Any("cause", cause), zap.Stack("stack"))
	err := fmt.Errorf("fetch panicked: %v", cause)
	if r, ok := f.result.(*streamingResponse); ok { // clients are already reading the body
		r.body.finish(err)
		return
	}
	if f.result == nil {
		f.finish(nil, err)
	}
}

// fetch tries memory, the disk, peers and finally the origin.
func (fe *fetcher) fetch(ctx context.Context, m *miss, f *flight, out *http.Request) (result, error) {
	if m.needsOrigin() {
		return fe.fetchFromOrigin(ctx, m, f, out)
	}
	request := m.client.Header
	if e := fe.cache.memory.get(m.key); e != nil { // may have been stored since lookup
		if o := e.find(request); o != m.stored && fe.cache.servable(o, request) {
			return &wholeResponse{object: o, source: "memory"}, nil
		}
	}
	if o := fe.cache.fetchFromDisk(ctx, m, f.epoch); o != nil {
		fe.cache.keep(m.key, o)
		return &wholeResponse{object: o, source: "disk"}, nil
	}
	o, err := fe.peers.fetch(ctx, m, f.epoch)
	switch {
	case err != nil:
		fe.dontShare(m, f)
		return nil, err
	case o != nil && !m.rulesChanged(fe.opts):
		fe.cache.keep(m.key, o)
		return &wholeResponse{object: o, source: "node"}, nil
	}
	return fe.fetchFromOrigin(ctx, m, f, out)
}

// fetchFromOrigin forwards the request to the origin, conditionally if there is a stored response.
func (fe *fetcher) fetchFromOrigin(ctx context.Context, m *miss, f *flight, out *http.Request) (result, error) {
	request := out.Clone(ctx)
	switch {
	case m.stored != nil:
		request.Header = httpcache.Conditional(out.Header, m.stored.Response)
	case !m.fetchAlone: // fetch a full, shareable response; client preconditions and ranges are evaluated later
		request.Header.Del("If-None-Match")
		request.Header.Del("If-Modified-Since")
		request.Header.Del("If-Range")
		request.Header.Del("Range")
	}
	switch response, exchange, err := fe.origin.call(m, request); {
	case err != nil:
		return fe.useStale(m, nil, err)
	case m.stored != nil && response.StatusCode == http.StatusNotModified:
		response.Body.Close()
		if validated := fe.validated(m, f, exchange); validated != nil {
			return validated, nil
		}
		// The 304 does not match the stored response. Retry unconditionally.
		fe.replace(m.key, m.stored, nil)
		m.stored = nil
		return fe.fetchFromOrigin(ctx, m, f, out)
	case m.stored != nil &&
		(response.StatusCode >= http.StatusInternalServerError || httpcache.AboutRequest(response.StatusCode)):
		return fe.useStale(m, response, nil)
	default:
		r, err := fe.received(m, f, response, exchange)
		if own, ok := r.(*ownResponse); ok && m.hasRange() && request.Header["Range"] == nil {
			return fe.ownRange(ctx, m, own, out)
		}
		return r, err
	}
}

// validated updates the stored response from a 304. It returns nil if the 304 does not match.
func (fe *fetcher) validated(m *miss, f *flight, exchange httpcache.Exchange) result {
	reply, keep := fe.opts.Policy.Freshen(m.stored.Response, exchange)
	if reply == nil {
		return nil
	}
	own := fe.cache.withBodyOf(m.stored, m.key, reply, f.epoch)
	switch keep {
	case reply:
		fe.replace(m.key, m.stored, own)
		return &wholeResponse{object: own}
	case m.stored.Response: // the update applies only to this client
		f.separate = m.credentials
		return &ownResponse{object: own}
	case nil: // no longer storable
		fe.replace(m.key, m.stored, nil)
		fe.dontShare(m, f)
		return &ownResponse{object: own}
	}
	shared := fe.cache.withBodyOf(m.stored, m.key, keep, f.epoch)
	fe.replace(m.key, m.stored, shared)
	return &wholeResponse{object: shared, own: own}
}

// maxAwaited is the largest body, in bytes, that is buffered in full before responding. This is done only when a stale
// response is available to fall back on if the body is truncated. A spool can always hold this much.
const maxAwaited = minSpool

// received decides whether to store and share a new response.
func (fe *fetcher) received(m *miss, f *flight, response *http.Response, exchange httpcache.Exchange) (result, error) {
	storage := fe.opts.Policy.Store(exchange)
	tooLong := response.ContentLength > int64(fe.opts.MaxObject) || isEventStream(response)
	reloaded := m.stored != nil && fe.cache.isFresh(m.stored, nil)
	// A refusal without HitForMiss is specific to this request, and must not affect others, whatever the length.
	if storage.HitForMiss || tooLong && storage.Response != nil {
		fe.dontShare(m, f)
		if reloaded && m.credentials == httpcache.Anonymous {
			fe.replace(m.key, m.stored, nil)
		}
	}
	if isEventStream(response) {
		storage.Reason = "event-stream" // no other header would make it cacheable
	}
	if storage.Response == nil || tooLong {
		return &ownResponse{response: response, reason: cmp.Or(storage.Reason, "too-large")}, nil
	}
	fe.watchCacheable(m, f, response, storage.Shared)
	r := &streamingResponse{
		stored: storage.Response, shared: storage.Shared, original: response, trailer: response.Trailer.Clone(),
		body: newSpool(fe.opts.MaxObject, f.cancel, fe.opts.Buffers),
	}
	if reloaded {
		r.replaced = m.stored
	}
	if m.stored == nil || response.ContentLength < 0 || response.ContentLength > maxAwaited {
		return r, nil
	}
	if o := fe.receive(m, f, r); o != nil {
		return &wholeResponse{object: o, cookies: response.Header["Set-Cookie"]}, nil
	}
	return fe.useStale(m, nil, fmt.Errorf("%w: %w", errTruncated, r.body.err))
}

// useStale handles an origin failure. It returns the stored response if the policy allows, and otherwise the origin's
// response, or err if there is none.
func (fe *fetcher) useStale(m *miss, response *http.Response, err error) (result, error) {
	action, status := httpcache.Fetch, 0
	if response != nil {
		status = response.StatusCode
	}
	if m.stored != nil {
		action = fe.opts.Policy.OnError(m.client.Header, m.stored.Response, status, fe.opts.Now())
	}
	switch {
	case action == httpcache.Fetch && response != nil:
		return &ownResponse{response: response}, nil
	case action == httpcache.Fetch:
		return nil, err
	case response != nil:
		response.Body.Close()
	}
	if action == httpcache.Refuse {
		return nil, errMustValidate
	}
	return &staleResponse{object: m.stored, status: status}, nil
}

// receive reads the body and stores the response, unless it was purged during the fetch. It returns nil if the body was
// truncated or too large.
func (fe *fetcher) receive(m *miss, f *flight, r *streamingResponse) (kept *object) {
	defer r.original.Body.Close()
	r.body.fill(r.original.Body, r.original.ContentLength, func(whole []byte) *object {
		kept = fe.cache.newObject(m.key, r.stored, whole, f.epoch)
		if r.replaced != nil {
			fe.replace(m.key, r.replaced, kept)
		} else {
			fe.cache.keep(m.key, kept)
		}
		fe.flights.close(f)
		return kept
	})
	if r.body.exceeds(fe.opts.MaxObject) {
		fe.cache.markNotShared(m)
	}
	return kept
}

// dontShare marks a flight's response as not shareable. Its waiters fetch their own responses, as do new requests for
// the URL for notSharedTime.
func (fe *fetcher) dontShare(m *miss, f *flight) {
	f.separate = m.credentials
	fe.cache.markNotShared(m)
}
