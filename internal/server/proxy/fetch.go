package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"go.uber.org/zap"

	"klatch/httpcache"
	"klatch/internal/telemetry/tracing"
)

var (
	// errNotShared ends a flight if another node has found that responses for this URL are not shared. Each request then
	// fetches its own response.
	errNotShared = errors.New("responses for this URL are not shared")
	errBrokenOff = errors.New("the response of the origin broke off")
)

// run carries out a flight: it fetches the response, hands it to the requests that wait, and stores it.
func (p *Proxy) run(m *miss, f *flight, out *http.Request) {
	// The fetch continues if the client disconnects: other requests may wait for it, and the response will be stored.
	ctx, cancel := context.WithCancel(context.WithoutCancel(out.Context()))
	f.cancel = cancel
	defer context.AfterFunc(p.life, cancel)()
	defer close(f.done)
	defer p.closeFlight(f)
	defer p.recoverFlight(f)

	result, err := p.fetch(ctx, m, f, out)
	switch r := result.(type) {
	case *ownResponse:
		context.AfterFunc(out.Context(), cancel) // only this client can use the response, so the fetch ends with its request
		p.closeFlight(f)
		f.finish(r, nil)
	case *streamingResponse:
		defer cancel()
		r.first, _ = r.body.reader(out.Context()) // succeeds: nothing has been dropped yet
		f.finish(r, nil)
		f.kept = p.receive(m, f, r)
	default:
		cancel()
		p.closeFlight(f)
		f.finish(result, err)
	}
}

// recoverFlight ends a flight whose fetch has panicked. Without it, the response of an origin could crash the node.
func (p *Proxy) recoverFlight(f *flight) {
	cause := recover()
	if cause == nil {
		return
	}
	f.cancel()
	p.opts.Logger.Error("a fetch has panicked; this is a bug in klatch", zap.Any("cause", cause), zap.Stack("stack"))
	err := fmt.Errorf("the fetch has panicked: %v", cause)
	if r, ok := f.result.(*streamingResponse); ok { // clients are already reading the body
		r.body.finish(err)
		return
	}
	f.finish(nil, err)
}

// fetch looks for the response in memory, on disk and on the other nodes. If none has it, fetch asks the origin.
func (p *Proxy) fetch(ctx context.Context, m *miss, f *flight, out *http.Request) (result, error) {
	if m.fetchAlone || m.reload {
		return p.fetchFromOrigin(ctx, m, f, out)
	}
	request := m.client.Header
	if e := p.memory.get(m.key); e != nil { // another request may have stored the response since lookup
		if o := e.find(request); o != m.stored && p.answersNow(o, request) {
			return &wholeResponse{object: o, source: "memory"}, nil
		}
	}
	if o := p.fetchFromDisk(ctx, m, f.epoch); o != nil {
		p.keep(m.key, o)
		return &wholeResponse{object: o, source: "disk"}, nil
	}
	o, err := p.fetchFromPeer(ctx, m, f.epoch)
	switch {
	case err != nil:
		p.dontShare(m, f)
		return nil, err
	case o != nil:
		p.keep(m.key, o)
		return &wholeResponse{object: o, source: "node"}, nil
	}
	return p.fetchFromOrigin(ctx, m, f, out)
}

// fetchFromOrigin sends the request to the origin, or asks the origin whether the stored response is still valid.
func (p *Proxy) fetchFromOrigin(ctx context.Context, m *miss, f *flight, out *http.Request) (result, error) {
	request := out.Clone(ctx)
	switch {
	case m.stored != nil:
		request.Header = httpcache.Conditional(out.Header, m.stored.Response)
	case !m.fetchAlone: // a whole response can answer all requests; the client's own conditions are checked later
		request.Header.Del("If-None-Match")
		request.Header.Del("If-Modified-Since")
	}
	exchange := httpcache.Exchange{Method: out.Method, Request: m.client.Header, Requested: p.opts.Now()}
	counts := p.countsOf(m.site.Tenant)
	counts.Fetches.Add(1)
	span := tracing.StartCall(ctx, "origin", request.Header)
	response, err := p.origin.RoundTrip(request)
	span.Fail(err)
	span.End()
	counts.Origin.Observe(p.opts.Now().Sub(exchange.Requested))
	if err != nil {
		return p.useStale(m, nil, err)
	}
	exchange.Received, exchange.Status, exchange.Header = p.opts.Now(), response.StatusCode, response.Header
	switch {
	case m.stored != nil && response.StatusCode == http.StatusNotModified:
		response.Body.Close()
		if validated := p.validated(m, f, exchange); validated != nil {
			return validated, nil
		}
		// The 304 is about another response than the stored one. Ask again, without conditions.
		p.replace(m.key, m.stored, nil)
		m.stored = nil
		return p.fetchFromOrigin(ctx, m, f, out)
	case m.stored != nil && (response.StatusCode >= http.StatusInternalServerError || httpcache.AboutRequest(response.StatusCode)):
		return p.useStale(m, response, nil)
	}
	return p.received(m, f, response, exchange)
}

// validated updates the stored response with the fields of a 304. It returns nil if the 304 is about another response.
func (p *Proxy) validated(m *miss, f *flight, exchange httpcache.Exchange) result {
	answer, keep := p.opts.Policy.Freshen(m.stored.Response, exchange)
	if answer == nil {
		return nil
	}
	own := p.newObject(m.key, answer, m.stored.body, f.epoch)
	switch keep {
	case answer:
		p.replace(m.key, m.stored, own)
		return &wholeResponse{object: own}
	case m.stored.Response: // the update is only for this client
		f.separate = m.credentials
		return &ownResponse{object: own}
	case nil: // the origin forbids to store the response any longer
		p.replace(m.key, m.stored, nil)
		p.dontShare(m, f)
		return &ownResponse{object: own}
	}
	shared := p.newObject(m.key, keep, m.stored.body, f.epoch)
	p.replace(m.key, m.stored, shared)
	return &wholeResponse{object: shared, own: own}
}

// maxAwaited is the largest body, in bytes, that the node receives whole before it answers the client. The node does this only
// if it has a stale response: if the new body breaks off, the client gets the stale response. A spool always has memory for
// this many bytes.
const maxAwaited = minSpool

// received decides whether a new response is stored, and who may use it.
func (p *Proxy) received(m *miss, f *flight, response *http.Response, exchange httpcache.Exchange) (result, error) {
	storage := p.opts.Policy.Store(exchange)
	tooLong := response.ContentLength > int64(p.opts.MaxObject)
	reloaded := m.stored != nil && p.isFresh(m.stored)
	if storage.HitForMiss || tooLong {
		p.dontShare(m, f)
		if reloaded && m.credentials == httpcache.Anonymous {
			p.replace(m.key, m.stored, nil)
		}
	}
	if storage.Response == nil || tooLong {
		return &ownResponse{response: response, reason: storage.Reason}, nil
	}
	r := &streamingResponse{
		stored: storage.Response, shared: storage.Shared, original: response, trailer: response.Trailer.Clone(),
		body: newSpool(p.opts.MaxObject, f.cancel, &p.receiving, &p.sending),
	}
	if reloaded {
		r.replaced = m.stored
	}
	if m.stored == nil || response.ContentLength < 0 || response.ContentLength > maxAwaited {
		return r, nil
	}
	if o := p.receive(m, f, r); o != nil {
		return &wholeResponse{object: o, cookies: response.Header["Set-Cookie"]}, nil
	}
	return p.useStale(m, nil, errBrokenOff)
}

// useStale handles an error of the origin. If the policy allows it, useStale returns the stored response. Otherwise it returns the
// origin's response, or err if there is no response.
func (p *Proxy) useStale(m *miss, response *http.Response, err error) (result, error) {
	action, status := httpcache.Fetch, 0
	if response != nil {
		status = response.StatusCode
	}
	if m.stored != nil {
		action = p.opts.Policy.OnError(m.client.Header, m.stored.Response, status, p.opts.Now())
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

// receive reads a body to its end and stores the response. It does not store a response that was purged during the fetch. It returns
// nil if the body broke off or was too long.
func (p *Proxy) receive(m *miss, f *flight, r *streamingResponse) (kept *object) {
	defer r.original.Body.Close()
	r.body.fill(r.original.Body, r.original.ContentLength, func(whole []byte) *object {
		kept = p.newObject(m.key, r.stored, whole, f.epoch)
		if r.replaced != nil {
			p.replace(m.key, r.replaced, kept)
		} else {
			p.keep(m.key, kept)
		}
		p.closeFlight(f)
		return kept
	})
	if r.body.exceeds(p.opts.MaxObject) {
		p.markNotShared(m)
	}
	return kept
}

// dontShare is called if the response to a request is only for this request. The requests that wait for the flight then fetch
// their own responses. For notSharedTime, new requests for the URL do the same.
func (p *Proxy) dontShare(m *miss, f *flight) {
	f.separate = m.credentials
	p.markNotShared(m)
}
