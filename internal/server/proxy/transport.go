package proxy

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

	"klatch/httpcache"
	"klatch/internal/cache/purge"
	"klatch/internal/sys/singleflight"
	"klatch/internal/telemetry/tracing"
)

// maxRounds is the largest number of flights that a request joins, one after the other. One flight may not be enough, because
// its response may be a variant that does not match the request.
const maxRounds = 3

// RoundTrip implements [http.RoundTripper] for [httputil.ReverseProxy].
func (p *Proxy) RoundTrip(out *http.Request) (response *http.Response, err error) {
	m := missOf(out)
	if m.cacheable {
		response, err = p.share(m, out)
	} else {
		response, err = p.passThrough(m, out)
	}
	if err == nil {
		response.Request = out
		err = awaitBeginning(response)
	}
	if err != nil {
		return nil, err
	}
	return response, nil
}

// heldBytes is how much of a body net/http needs before it writes the header of an answer: it fills a buffer of 2 KiB first.
const heldBytes = 2<<10 + 1

// awaitBeginning returns an error if the body breaks off within its first heldBytes. The client then gets a clear error: nothing
// has been sent yet. The wait delays no client, because net/http would not send these bytes earlier.
func awaitBeginning(response *http.Response) error {
	_, stored := response.Body.(*pinnedBody)
	if stored || response.ContentLength <= 0 || response.Request.Method == http.MethodHead {
		return nil // a body without a length is sent at once, byte by byte
	}
	defer tracing.WaitFor(response.Request.Context(), tracing.Origin).End()
	beginning := make([]byte, min(response.ContentLength, heldBytes))
	if _, err := io.ReadFull(response.Body, beginning); err != nil {
		response.Body.Close()
		return fmt.Errorf("%w: %w", errBrokenOff, err)
	}
	response.Body = &resumedBody{io.MultiReader(bytes.NewReader(beginning), response.Body), response.Body}
	return nil
}

// resumedBody is a body whose beginning has been read before.
type resumedBody struct {
	io.Reader
	io.Closer
}

// share returns the response for a request that may be answered from the cache. The first request for a URL starts a flight.
// Other requests for the URL wait for this flight, and use its response if it matches them.
func (p *Proxy) share(m *miss, out *http.Request) (*http.Response, error) {
	key := flightKey{cacheKey: m.key, variant: m.variant}
	for round := 0; round < maxRounds && !m.fetchAlone; round++ {
		if old := p.flights.Get(key); old != nil && !p.aliveSince(old.epoch, m.key, &httpcache.Response{}) {
			p.closeFlight(old) // a purge has already made its response unusable
		}
		f, first := p.flights.Join(key, singleflight.Cutoff{}, func() *flight { return p.newFlight(key, m.epoch) })
		if first {
			if key.attempt > 0 {
				f.separate = httpcache.Anonymous // waiting requests that cannot use this response either fetch their own
			}
			return p.startFlight(m, f, out)
		}
		response, err := p.waitForFlight(out.Context(), m, f)
		if response != nil || err != nil && (key.attempt > 0 || !worthRetry(err)) {
			return response, err
		}
		if key.variant != m.variant {
			key.variant = m.variant // the response has shown which variant this request needs
		} else {
			key.attempt++
		}
	}
	return p.startFlight(m, p.newFlight(key, m.epoch), out)
}

// worthRetry reports whether a fetch may have failed because of the request that one client sent. If so, the requests that waited for
// the fetch try once more. If the origin is slow or busy, they do not try again, because that would add to its load.
func worthRetry(err error) bool {
	return !errors.Is(err, errOriginBusy) && !errors.Is(err, errMustValidate) && !errors.Is(err, context.Canceled) && !isTimeout(err)
}

// passThrough sends a request whose response is never stored, such as a write.
func (p *Proxy) passThrough(m *miss, out *http.Request) (*http.Response, error) {
	counts := p.countsOf(m.site.Tenant)
	counts.Fetches.Add(1)
	requested := p.opts.Now()
	span := tracing.StartCall(out.Context(), "origin", out.Header)
	waiting := tracing.WaitFor(out.Context(), tracing.Origin)
	response, err := p.origin.RoundTrip(out)
	waiting.End()
	span.Fail(err)
	span.End()
	counts.Origin.Observe(p.opts.Now().Sub(requested))
	if err != nil {
		return nil, err
	}
	detail := p.invalidate(m, response)
	p.updateFromHead(m, response, requested)
	if response.StatusCode != http.StatusSwitchingProtocols {
		p.addStatus(response.Header, httpcache.Status{Cache: p.name, Forward: m.reason, Detail: detail})
	}
	return response, nil
}

// startFlight runs a flight and returns its response for the request that started it.
func (p *Proxy) startFlight(m *miss, f *flight, out *http.Request) (*http.Response, error) {
	if !p.tasks.Go(func() { p.run(m, f, out) }) { // the proxy is being closed
		f.finish(nil, context.Canceled)
		close(f.done)
	}
	if err := awaitResult(out.Context(), f); err != nil {
		return nil, err // the client has gone; the flight continues for the other requests
	}
	if errors.Is(f.Err(), errNotShared) {
		m.fetchAlone = true
		return p.startFlight(m, p.newFlight(f.key, m.epoch), out)
	}
	if f.Err() != nil {
		return nil, f.Err()
	}
	response, status := p.resultForFirst(out.Context(), m, f)
	m.stored = nil // free its memory: the client may be slow
	p.addStatus(response.Header, status)
	return response, nil
}

// awaitResult waits until a flight has its result. The time counts as a wait for the origin, also if the flight asks the disk or another
// node.
func awaitResult(ctx context.Context, f *flight) error {
	defer tracing.WaitFor(ctx, tracing.Origin).End()
	return f.Wait(ctx)
}

// resultForFirst returns the result of a flight as the response for the request that started it.
func (p *Proxy) resultForFirst(ctx context.Context, m *miss, f *flight) (response *http.Response, status httpcache.Status) {
	status = httpcache.Status{Cache: p.name, Forward: m.reason}
	if m.purged {
		status.Detail = "purged, epoch " + strconv.FormatUint(m.epoch, 10)
	}
	switch r := f.result.(type) {
	case *wholeResponse:
		if r.source != "" {
			status.Detail = "from " + r.source
		}
		response = p.responseFrom(m, cmp.Or(r.own, r.object), r.cookies)
	case *staleResponse:
		response = p.responseFrom(m, r.object, nil)
	case *streamingResponse:
		status.Stored = true
		if whole := p.awaitWhole(ctx, m, f, r); whole != nil {
			response = p.responseFrom(m, whole, r.original.Header["Set-Cookie"])
		} else {
			response = r.firstResponse()
		}
	case *ownResponse:
		if r.object != nil {
			response = p.responseFrom(m, r.object, nil)
		} else {
			status.Detail = cmp.Or(status.Detail, r.reason)
			response = r.response
		}
	}
	return response, status
}

// waitForFlight waits for a flight that another request has started, and returns its response. If this request cannot use the
// response, both results are nil.
func (p *Proxy) waitForFlight(ctx context.Context, m *miss, f *flight) (*http.Response, error) {
	if err := awaitResult(ctx, f); err != nil {
		return nil, err
	}
	if f.Err() != nil && !errors.Is(f.Err(), errNotShared) {
		return nil, f.Err()
	}
	response := p.resultForWaiting(ctx, m, f)
	if response == nil {
		return nil, nil
	}
	m.stored = nil // free its memory: the client may be slow
	p.countsOf(m.site.Tenant).Collapsed.Add(1)
	p.addStatus(response.Header, httpcache.Status{Cache: p.name, Forward: m.reason, Collapsed: true})
	return response, nil
}

// resultForWaiting returns the result of a flight as the response for a request that has waited. It returns nil if the request
// cannot use the result. If other flights would not help this request either, resultForWaiting sets m.fetchAlone.
func (p *Proxy) resultForWaiting(ctx context.Context, m *miss, f *flight) (response *http.Response) {
	switch r := f.result.(type) {
	case *wholeResponse:
		if !p.suits(m, r.object.Response) || !p.alive(r.object) || p.softPurged(r.object) {
			return nil
		}
		if p.answersWaiting(m, r) {
			response = p.responseFrom(m, r.object, nil)
		} else if r.source == "" {
			m.fetchAlone = true
		}
	case *staleResponse:
		if !p.suits(m, r.object.Response) || !p.alive(r.object) {
			return nil
		}
		if p.opts.Policy.OnError(m.client.Header, r.object.Response, r.status, p.opts.Now()) == httpcache.Use {
			response = p.responseFrom(m, r.object, nil)
		} else {
			m.fetchAlone = true
		}
	case *streamingResponse:
		switch {
		case !r.shared:
			m.fetchAlone = m.credentials >= f.separate
		case p.suits(m, r.stored) && p.aliveSince(f.epoch, m.key, r.stored):
			response = p.streamedResponse(ctx, m, f, r)
			m.fetchAlone = response == nil // the body is too long to share, so another flight would not help
		}
	default:
		m.fetchAlone = m.credentials >= f.separate
	}
	return response
}

// suits reports whether a response matches a request that has waited for it. If it does not, suits finds out what the request
// needs: another variant, or a response of its own because the origin may recognise its user.
func (p *Proxy) suits(m *miss, r *httpcache.Response) bool {
	if r.Matches(m.client.Header) {
		return true
	}
	m.variant, _ = p.opts.Policy.VariantFor(m.client.Header, r.Header["Vary"])
	m.fetchAlone = m.variant == r.Variant()
	return false
}

// answersWaiting reports whether a whole response may answer a request that has waited for it.
func (p *Proxy) answersWaiting(m *miss, r *wholeResponse) bool {
	now := p.opts.Now()
	if r.source == "" {
		return p.reusable(r.object, now) // the origin has just confirmed this response, so it may also answer a reload
	}
	return p.opts.Policy.Reuse(http.MethodGet, m.client.Header, r.object.Response, now).Action == httpcache.Use
}

// aliveSince returns false if a purge after the given epoch removes the response or makes it stale. Before the response
// arrives, its tags and groups are unknown. In that case, aliveSince checks only the purges of its URL and path.
func (p *Proxy) aliveSince(epoch uint64, key cacheKey, response *httpcache.Response) bool {
	target := key.parse()
	return p.opts.Purges.Alive(key.tenant, epoch, purge.ScopesOf("", target, response)...) &&
		p.opts.Purges.Alive(key.tenant, epoch, purge.ScopesOf(purge.SoftPrefix, target, response)...)
}

// awaitWhole waits for the whole body if the request is conditional or asks for a range. Only a stored response can answer such
// a request. awaitWhole returns nil for other requests, and if the length of the body is unknown or too large.
func (p *Proxy) awaitWhole(ctx context.Context, m *miss, f *flight, r *streamingResponse) *object {
	if r.original.ContentLength < 0 || !isConditional(m.client.Header) || !r.body.arrives(ctx, p.opts.MaxObject) || wait(ctx, f.done) != nil {
		return nil
	}
	return f.kept
}

// firstResponse returns the response for the request that started the flight. It has all fields and trailers from the origin.
func (r *streamingResponse) firstResponse() *http.Response {
	response := &http.Response{
		StatusCode: r.original.StatusCode, ContentLength: r.original.ContentLength, Header: r.original.Header.Clone(), Trailer: r.trailer,
	}
	response.Body = trailerBody{r.first, response, r.original}
	return response
}

// streamedResponse returns the response for a request that has waited, or nil if the spool has dropped its beginning.
func (p *Proxy) streamedResponse(ctx context.Context, m *miss, f *flight, r *streamingResponse) *http.Response {
	if whole := p.awaitWhole(ctx, m, f, r); whole != nil {
		return p.responseFrom(m, whole, nil)
	}
	body, ok := r.body.reader(ctx)
	if !ok {
		return nil
	}
	response := &http.Response{
		StatusCode: r.original.StatusCode, ContentLength: r.original.ContentLength, Header: r.stored.Header.Clone(), Body: body,
	}
	response.Header.Set("Age", strconv.Itoa(int(r.stored.Age(p.opts.Now())/time.Second)))
	if response.ContentLength >= 0 {
		response.Header.Set("Content-Length", strconv.FormatInt(response.ContentLength, 10))
	}
	return response
}

// conditionalFields ask for a part of the response, or for the response only if it has changed.
var conditionalFields = []string{"Range", "If-Range", "If-None-Match", "If-Modified-Since", "If-Match", "If-Unmodified-Since"}

func isConditional(request http.Header) bool {
	return slices.ContainsFunc(conditionalFields, func(name string) bool { return request[name] != nil })
}
