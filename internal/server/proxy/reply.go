package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"go.uber.org/zap"

	"klatch/httpcache"
	"klatch/internal/budget"
	"klatch/internal/http/problem"
	"klatch/internal/server/proxy/filecache"
)

// serveHit serves a response from memory. It clears found before a long write so that a slow client does not keep the
// object reachable.
func (p *Proxy) serveHit(w http.ResponseWriter, r *http.Request, site *Site, found *lookupResult) {
	stored, header := found.object, w.Header()
	o := p.negotiate(found.key, stored, r.Header)
	if o == nil {
		p.serveUndecodable(w, r, site, *found)
		return
	}
	stored.counts.Hits.Add(1)
	if p.disk != nil {
		p.disk.offer(found.key, stored)
	}
	reply := o.Reply(header, r.Method, r.Header, o.length(), found.now)
	header["Via"], header["Cache-Status"] = stored.via, p.hitStatus(stored, found.decision.TTL, found.now)
	if header["Content-Type"] == nil {
		header["Content-Type"] = nil // disable content sniffing
	}
	w.WriteHeader(reply.Status)
	// Write fails only if the client has disconnected.
	if reply.Whole && o.file == nil && len(o.body) <= budget.Small {
		_, _ = w.Write(o.body)
		return
	}
	body := p.bodyOf(r.Context(), o, reply)
	*found, o = lookupResult{}, nil
	defer body.Close()
	_, err := io.Copy(w, body)
	unreadable := errors.Is(err, filecache.ErrRead)
	if unreadable {
		p.opts.Logger.Warn("disk cache read failed; the response is aborted", zap.Error(err))
	}
	if unreadable || errors.Is(err, errEvicted) {
		panic(http.ErrAbortHandler) // abort the connection to signal a truncated body
	}
}

// serveUndecodable handles a hit whose body the client cannot decode and the node cannot convert.
func (p *Proxy) serveUndecodable(w http.ResponseWriter, r *http.Request, site *Site, found lookupResult) {
	if p.opts.Policy.Reuse(r.Method, r.Header, nil, found.now).Action == httpcache.Refuse {
		found.decision.Forward = httpcache.VaryMiss
		p.refuseUncached(w, found)
		return
	}
	p.forward(w, r, &miss{site: site, client: r, effect: found.effect, reason: httpcache.VaryMiss})
}

// bodyOf returns the parts of o's body selected by reply. The caller must close it.
func (p *Proxy) bodyOf(ctx context.Context, o *object, reply httpcache.Reply) io.ReadCloser {
	if reply.Whole {
		reply.Pieces = []httpcache.Piece{{Length: o.length()}}
	}
	if len(reply.Pieces) == 0 {
		return http.NoBody
	}
	if o.file != nil {
		return p.bodyFromFile(ctx, o, reply.Pieces)
	}
	body := &pinnedBody{}
	body.Reader = joinPieces(reply.Pieces, func(offset, length int64) io.Reader {
		reader, unpin := o.reader(p.opts.Buffers, offset, length)
		if unpin != nil {
			body.unpin = append(body.unpin, unpin)
		}
		return reader
	})
	return body
}

// responseFrom converts a stored response to an http.Response for RoundTrip. cookies holds this client's Set-Cookie
// values, if any.
func (p *Proxy) responseFrom(m *miss, o *object, cookies []string) *http.Response {
	negotiated := p.negotiate(m.key, o, m.client.Header)
	m.undecodable = negotiated == nil
	o, header := cmp.Or(negotiated, o), http.Header{}
	reply := o.Reply(header, m.client.Method, m.client.Header, o.length(), p.opts.Now())
	if cookies != nil {
		header["Set-Cookie"] = cookies
	}
	return &http.Response{
		StatusCode: reply.Status, Header: header,
		ContentLength: lengthOf(reply, o.length()), Body: p.bodyOf(m.client.Context(), o, reply),
	}
}

// addStatus adds this cache to the Cache-Status and Via fields of a response (RFC 9211; RFC 9110, section 7.6.3).
func (p *Proxy) addStatus(header http.Header, status httpcache.Status) {
	status.Cache = p.name
	if !p.opts.Details {
		status.Detail = ""
	}
	header["Cache-Status"] = appendCopy(header["Cache-Status"], status.String())
	header["Via"] = p.appendVia(header["Via"])
}

// appendVia adds this cache to a Via field. The result is shared and must not be modified.
func (p *Proxy) appendVia(values []string) []string {
	if len(values) == 0 {
		return p.responseVia
	}
	return appendCopy(values, p.responseVia[0])
}

// appendCopy appends value to a copy of values, which may be shared with other responses.
func appendCopy(values []string, value string) []string {
	return append(values[:len(values):len(values)], value)
}

// hitStatus caches the Cache-Status field for all hits within one second.
type hitStatus struct {
	ttl    time.Duration // in whole seconds
	values []string
	at     time.Time // time of the first such hit
}

func (p *Proxy) hitStatus(o *object, ttl time.Duration, now time.Time) []string {
	ttl = ttl.Truncate(time.Second)
	known := o.status.Load()
	if known == nil || known.ttl != ttl {
		status := httpcache.Status{Cache: p.name, TTL: ttl, HasTTL: true}
		known = &hitStatus{ttl, appendCopy(o.Header["Cache-Status"], status.String()), now}
		o.status.Store(known)
	}
	return known.values
}

// refuseUncached responds with 504 to an only-if-cached request that missed (RFC 9111, section 5.2.1.7).
func (p *Proxy) refuseUncached(w http.ResponseWriter, found lookupResult) {
	p.addStatus(w.Header(), httpcache.Status{Forward: found.decision.Forward, Detail: "refused"})
	problem.New(http.StatusGatewayTimeout, "not-cached", "No stored response can be used",
		"The request has only-if-cached, so the origin was not contacted. Send it without only-if-cached.").Write(w)
}
