package caching

import (
	"errors"
	"io"
	"net/http"

	"go.uber.org/zap"

	"klatch/internal/budget"
	"klatch/internal/http/fastpath"
	"klatch/internal/http/problem"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/purgerequest"
)

// Serve handles a request for site, from the cache if the policy allows and from the origin otherwise.
func (p *Proxy) Serve(w http.ResponseWriter, r *http.Request, site *Site) {
	r = p.admit(w, r, site)
	if r == nil {
		return
	}
	query := r.URL.RawQuery
	effect, uncacheable := applyRules(r, site)
	if uncacheable != "" {
		if r.ContentLength != 0 && r.Header["Upgrade"] == nil {
			r = withUpload(w, r)
		}
		p.forwarder.forward(w, r, &miss{site: site, client: r, effect: effect, reason: uncacheable})
		return
	}
	rangesInIdentity(r)
	found := p.cache.lookup(r, p.ingress.keyOf(r, site, effect), effect)
	found.query = query
	switch found.decision.Action {
	case httpcache.Use:
		p.serveHit(w, r, &found)
	case httpcache.UseAndRefresh:
		fastpath.Leave(w)
		p.refresh(r, site, found)
		p.serveHit(w, r, &found)
	case httpcache.Refuse:
		p.refuseUncached(w, found)
	default:
		p.forwarder.forward(w, r, p.newMiss(r, site, found))
	}
}

// admit returns r in the form that the rules, the cache and the origin see. If the proxy handles r by itself, as it
// does malformed requests and purges, admit responds and returns nil.
func (p *Proxy) admit(w http.ResponseWriter, r *http.Request, site *Site) *http.Request {
	if site.Origin == nil {
		p.opts.Logger.Info("request for a host without an origin; give its tenant one, or set --origin for a default",
			zap.String("host", r.Host))
		problem.New(http.StatusMisdirectedRequest, "no-site", "This host has no origin",
			"This server has no site for the host %.100q.", r.Host).WriteToVisitor(w, r)
		return nil
	}
	r, ok := withoutDotSegments(r)
	if !ok || isAmbiguous(r) {
		ambiguousTarget.WriteToVisitor(w, r)
		return nil
	}
	if p.hop.visits(r.Header) >= maxVisits {
		p.opts.Logger.Warn("the origin leads back to this proxy; set --origin to the server itself, not to a balancer",
			zap.String("tenant", site.Tenant))
		loopDetected.WriteToVisitor(w, r)
		return nil
	}
	if purgerequest.IsMethod(r.Method) {
		p.purger.serve(w, r, site)
		return nil
	}
	if r.Method == methodExplain {
		p.serveExplanation(w, r, site)
		return nil
	}
	if endsHere(w, r) {
		return nil
	}
	p.ingress.screenFields(r)
	if wantsH2C(r.Header) || !r.ProtoAtLeast(1, 1) {
		delete(r.Header, "Upgrade") // a server may always ignore Upgrade, and must in HTTP/1.0
	}
	return r
}

// serveHit serves a response from memory. It clears found before a long write so that a slow client does not keep the
// object reachable.
func (p *Proxy) serveHit(w http.ResponseWriter, r *http.Request, found *lookupResult) {
	o, header := found.object, w.Header()
	o.counts.Hits.Add(1)
	if p.cache.disk != nil {
		p.cache.disk.offer(found.key, o)
	}
	via, status := o.via, p.hop.hitStatus(o, found.decision.TTL, found.now)
	o = p.cache.gzip.negotiate(found.key, o, r.Header, found.effect)
	reply := o.Reply(header, r.Method, r.Header, o.length(), found.now)
	found.effect.RestoreQuery(r, found.query, reply.Status, header)
	header["Via"], header["Cache-Status"] = via, status
	if header["Content-Type"] == nil {
		header["Content-Type"] = nil // disable content sniffing
	}
	w.WriteHeader(reply.Status)
	// Write fails only if the client has disconnected.
	if reply.Whole && len(o.body) <= budget.Small {
		_, _ = w.Write(o.body)
		return
	}
	body := o.bodyFor(p.opts.Buffers, reply)
	*found, o = lookupResult{}, nil
	defer body.Close()
	if _, err := io.Copy(w, body); errors.Is(err, errEvicted) {
		panic(http.ErrAbortHandler) // abort the connection to signal a truncated body
	}
}

// refuseUncached responds with 504 to an only-if-cached request that missed (RFC 9111, section 5.2.1.7).
func (p *Proxy) refuseUncached(w http.ResponseWriter, found lookupResult) {
	p.hop.addStatus(w.Header(), httpcache.Status{Forward: found.decision.Forward, Detail: "refused"})
	problem.New(http.StatusGatewayTimeout, "not-cached", "No stored response can be used",
		"The request has only-if-cached, so the origin was not contacted. Send it without only-if-cached.").Write(w)
}

// rangesInIdentity makes a range request ask for the identity coding, for the cache and the origin alike. Otherwise
// some ranges of a URL could be cut from the origin's gzip, and others not.
//
// It leaves a request that resumes alone, since Accept-Encoding is the only sign that the client may hold compressed
// bytes.
func rangesInIdentity(r *http.Request) {
	if r.Header["Range"] != nil && !httpcache.Resumes(r.Header) {
		delete(r.Header, "Accept-Encoding")
	}
}
