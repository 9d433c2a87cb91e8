package caching

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/upstream"
)

// maxRounds limits the successive flights that a request joins. More than one may be needed, since a flight may return
// a different variant.
const maxRounds = 3

// transport finds the response for one miss: it starts a flight, joins one, or passes the request to the origin.
type transport struct {
	opts     *Options
	tasks    *tasks
	hop      *hop
	counters *counters
	cache    *cache
	flights  *flights
	fetcher  *fetcher
	origin   *originClient
	purger   *purger
}

// RoundTrip implements [http.RoundTripper] for [httputil.ReverseProxy].
func (t *transport) RoundTrip(out *http.Request) (response *http.Response, err error) {
	m := missOf(out)
	if m.cacheable {
		response, err = t.share(m, out)
	} else {
		response, err = t.passThrough(m, out)
	}
	if err == nil {
		response.Request = out
		err = awaitFirstBytes(response)
	}
	if err != nil {
		return nil, err
	}
	return response, nil
}

// heldBytes is the amount of body that makes net/http flush the response header from its 2 KiB buffer.
const heldBytes = 2<<10 + 1

// awaitFirstBytes returns an error if the body is truncated within its first heldBytes, while a clean error response is
// still possible. It adds no latency, since net/http would buffer these bytes anyway.
func awaitFirstBytes(response *http.Response) error {
	_, stored := response.Body.(*pinnedBody)
	if stored || response.ContentLength <= 0 || response.Request.Method == http.MethodHead {
		return nil // bodies of unknown length are flushed immediately
	}
	beginning := make([]byte, min(response.ContentLength, heldBytes))
	if _, err := io.ReadFull(response.Body, beginning); err != nil {
		response.Body.Close()
		return fmt.Errorf("%w: %w", errTruncated, err)
	}
	response.Body = &resumedBody{io.MultiReader(bytes.NewReader(beginning), response.Body), response.Body}
	return nil
}

// resumedBody is a body whose prefix has already been buffered.
type resumedBody struct {
	io.Reader
	io.Closer
}

// share returns the response for a cacheable request. The first request for a URL starts a flight; later ones wait for
// it and use its response if it matches.
func (t *transport) share(m *miss, out *http.Request) (*http.Response, error) {
	key := flightKey{cacheKey: m.key, variant: m.variant}
	for round := 0; round < maxRounds && !m.fetchAlone; round++ {
		f, first := t.flights.join(key, m.epoch)
		if first {
			if key.attempt > 0 {
				f.separate = httpcache.Anonymous // waiters that miss a second time fetch their own
			}
			return t.startFlight(m, f, out)
		}
		response, err := t.waitForFlight(m, f, out)
		if response != nil || err != nil && (key.attempt > 0 || !worthRetry(err)) {
			return response, err
		}
		if key.variant != m.variant {
			key.variant = m.variant // the response revealed which variant is needed
		} else {
			key.attempt++
		}
	}
	return t.startFlight(m, t.flights.begin(key, m.epoch), out)
}

// worthRetry reports whether err may have been caused by the initiating client's request, in which case the waiters
// retry once. They do not retry a slow or busy origin, which would only add load.
func worthRetry(err error) bool {
	return !errors.Is(err, upstream.ErrBusy) && !errors.Is(err, errMustValidate) &&
		!errors.Is(err, context.Canceled) && !errors.Is(err, errStopping) && !isTimeout(err)
}

// passThrough forwards an uncacheable request, such as a write.
func (t *transport) passThrough(m *miss, out *http.Request) (*http.Response, error) {
	response, exchange, err := t.origin.call(m, out)
	if err != nil {
		return nil, err
	}
	t.origin.watchUncacheable(m, response, func() { m.cancel(errStalled) })
	detail := t.purger.invalidate(m, response)
	t.fetcher.updateFromHead(m, exchange)
	if response.StatusCode != http.StatusSwitchingProtocols {
		t.hop.addStatus(response.Header, httpcache.Status{Forward: m.reason, Detail: detail})
	}
	return response, nil
}

// startFlight runs a flight and returns the initiating request's response.
func (t *transport) startFlight(m *miss, f *flight, out *http.Request) (*http.Response, error) {
	if !t.tasks.Go(func() { t.fetcher.run(m, f, out) }) { // the proxy is closing
		f.finish(nil, context.Canceled)
		close(f.done)
	}
	if err := f.Wait(out.Context()); err != nil {
		return nil, err // the client disconnected; the flight continues for the waiters
	}
	if errors.Is(f.Err(), errNotShared) {
		m.fetchAlone = true
		return t.startFlight(m, t.flights.begin(f.key, m.epoch), out)
	}
	if f.Err() != nil {
		return nil, f.Err()
	}
	if t.isFarAhead(out.Context(), m, f) {
		if r, ok := f.result.(*streamingResponse); ok {
			_ = r.first.Close() // only releases the reader
		}
		return t.passThrough(m, out)
	}
	response, status := t.resultForFirst(out.Context(), m, f)
	m.stored = nil // do not retain it for a slow client
	t.hop.addStatus(response.Header, status)
	return response, nil
}

// resultForFirst converts f's result to a response for the initiating request.
func (t *transport) resultForFirst(
	ctx context.Context, m *miss, f *flight,
) (response *http.Response, status httpcache.Status) {
	status = httpcache.Status{Forward: m.reason}
	if m.purged {
		status.Detail = "purged, epoch " + strconv.FormatUint(m.epoch, 10)
	}
	switch r := f.result.(type) {
	case *wholeResponse:
		if r.source != "" {
			status.Detail = "from " + r.source
		}
		response = t.responseFrom(m, cmp.Or(r.own, r.object), r.cookies)
	case *staleResponse:
		response = t.responseFrom(m, r.object, nil)
	case *streamingResponse:
		status.Stored = true
		if whole := t.awaitWhole(ctx, m, f, r); whole != nil {
			response = t.responseFrom(m, whole, nil)
			r.addWithheld(response.Header)
		} else {
			response = m.cut(r.stored, r.firstResponse(), t.opts.Now())
		}
	case *ownResponse:
		if r.object != nil {
			response = t.responseFrom(m, r.object, nil)
		} else {
			status.Detail = cmp.Or(status.Detail, r.reason)
			response = r.response
		}
	}
	return response, status
}

// waitForFlight waits for another request's flight and returns its response, or nil, nil if m cannot use it.
func (t *transport) waitForFlight(m *miss, f *flight, out *http.Request) (*http.Response, error) {
	ctx := out.Context()
	if err := f.Wait(ctx); err != nil {
		return nil, err
	}
	if f.Err() != nil && !errors.Is(f.Err(), errNotShared) {
		return nil, f.Err()
	}
	if m.rulesChanged(t.opts) {
		m.fetchAlone = true
		return nil, nil
	}
	if t.isFarAhead(ctx, m, f) {
		return t.passThrough(m, out)
	}
	response := t.resultForWaiting(ctx, m, f)
	if response == nil {
		return nil, nil
	}
	m.stored = nil // do not retain it for a slow client
	t.counters.of(m.site.Tenant).Collapsed.Add(1)
	t.hop.addStatus(response.Header, httpcache.Status{Forward: m.reason, Collapsed: true})
	return response, nil
}

// resultForWaiting converts f's result to a response for a waiter, or returns nil if it is unusable. It sets
// m.fetchAlone if another flight would not help either.
func (t *transport) resultForWaiting(ctx context.Context, m *miss, f *flight) (response *http.Response) {
	switch r := f.result.(type) {
	case *wholeResponse:
		if !t.matchesWaiter(m, r.object.Response) || !t.cache.alive(r.object) || t.cache.softPurged(r.object) {
			return nil
		}
		validated := r.source == "" // just now, by the origin, so it satisfies a reload too
		if validated && t.cache.reusable(r.object) || !validated && t.cache.isFresh(r.object, m.client.Header) {
			response = t.responseFrom(m, r.object, nil)
		} else if validated {
			m.fetchAlone = true
		}
	case *staleResponse:
		if !t.matchesWaiter(m, r.object.Response) || !t.cache.alive(r.object) {
			return nil
		}
		if t.opts.Policy.OnError(m.client.Header, r.object.Response, r.status, t.opts.Now()) == httpcache.Use {
			response = t.responseFrom(m, r.object, nil)
		} else {
			m.fetchAlone = true
		}
	case *streamingResponse:
		switch {
		case !r.shared:
			m.fetchAlone = m.credentials >= f.separate
		case t.matchesWaiter(m, r.stored) && t.cache.aliveSince(f.epoch, m.key, r.stored):
			response = t.streamedResponse(ctx, m, f, r)
			m.fetchAlone = response == nil // too large to share; another flight would not help
		}
	default:
		m.fetchAlone = m.credentials >= f.separate
	}
	return response
}

// matchesWaiter reports whether r matches a waiter's request. If not, it records in m what the request needs instead:
// a different variant or, because of its credentials, its own fetch.
func (t *transport) matchesWaiter(m *miss, r *httpcache.Response) bool {
	if r.Matches(m.client.Header) {
		return true
	}
	m.variant, _ = t.opts.Policy.VariantFor(m.client.Header, r.Vary())
	m.fetchAlone = m.variant == r.Variant()
	return false
}

// awaitWhole waits for the complete body if m's preconditions or ranges cannot be served while it streams, or if it
// is to be compressed. It returns nil for other requests, and if the body is too large.
func (t *transport) awaitWhole(ctx context.Context, m *miss, f *flight, r *streamingResponse) *object {
	needed := m.hasRange() && r.stored.Status == http.StatusOK // if the length is unknown
	if size := r.original.ContentLength; size >= 0 {
		needed = isConditional(m.client.Header) && !isSequential(m.replyFor(r.stored, size, t.opts.Now()))
	}
	if !needed {
		return awaitCompressible(ctx, m, f, r)
	}
	return r.complete(ctx, f, t.opts.MaxObject)
}

// complete waits for the end of the body and returns the object. It returns nil if the body fails or exceeds limit.
func (r *streamingResponse) complete(ctx context.Context, f *flight, limit int) *object {
	if !r.body.arrives(ctx, limit) || wait(ctx, f.done) != nil {
		return nil
	}
	return f.kept
}

// firstResponse returns the initiating request's response, with all of the origin's fields and trailers.
func (r *streamingResponse) firstResponse() *http.Response {
	response := &http.Response{
		StatusCode: r.original.StatusCode, ContentLength: r.original.ContentLength,
		Header: r.original.Header.Clone(), Trailer: r.trailer,
	}
	r.stored.AddVary(response.Header)
	response.Body = trailerBody{r.first, response, r.original}
	return response
}

// addWithheld adds the fields that the origin sent only for the initiating request, such as Set-Cookie.
func (r *streamingResponse) addWithheld(header http.Header) {
	for name, values := range r.original.Header {
		if r.stored.Header[name] == nil && header[name] == nil {
			header[name] = values
		}
	}
}

// streamedResponse returns a waiter's response, or nil if the spool has discarded the start of the body.
func (t *transport) streamedResponse(ctx context.Context, m *miss, f *flight, r *streamingResponse) *http.Response {
	if whole := t.awaitWhole(ctx, m, f, r); whole != nil {
		return t.responseFrom(m, whole, nil)
	}
	body, ok := r.body.reader(ctx)
	if !ok {
		return nil
	}
	response := &http.Response{
		StatusCode: r.original.StatusCode, ContentLength: r.original.ContentLength,
		Header: r.stored.Header.Clone(), Body: body,
	}
	r.stored.AddVary(response.Header)
	response.Header.Set("Age", strconv.Itoa(int(r.stored.Age(t.opts.Now())/time.Second)))
	if response.ContentLength >= 0 {
		response.Header.Set("Content-Length", strconv.FormatInt(response.ContentLength, 10))
	}
	return m.cut(r.stored, response, t.opts.Now())
}

// conditionalFields are the range and precondition request fields.
var conditionalFields = []string{
	"Range", "If-Range", "If-None-Match", "If-Modified-Since", "If-Match", "If-Unmodified-Since",
}

func isConditional(request http.Header) bool {
	return slices.ContainsFunc(conditionalFields, func(name string) bool { return request[name] != nil })
}
