package proxy

import (
	"net/http"

	"go.uber.org/zap"

	"klatch/httpcache"
	"klatch/internal/http/problem"
	"klatch/internal/purge"
)

// Serve handles a request for site, from the cache if the policy allows and from the origin otherwise.
func (p *Proxy) Serve(w http.ResponseWriter, r *http.Request, site *Site) {
	r = p.admit(w, r, site)
	if r == nil {
		return
	}
	effect, uncacheable := applyRules(r, site)
	if uncacheable != "" {
		if r.ContentLength != 0 && r.Header["Upgrade"] == nil {
			r = withUpload(w, r)
		}
		p.forward(w, r, &miss{site: site, client: r, effect: effect, reason: uncacheable})
		return
	}
	p.rangesInIdentity(r)
	found := p.lookup(r, site, effect)
	switch found.decision.Action {
	case httpcache.Use:
		p.serveHit(w, r, site, &found)
	case httpcache.UseAndRefresh:
		p.refresh(r, site, found)
		p.serveHit(w, r, site, &found)
	case httpcache.Refuse:
		p.refuseUncached(w, found)
	default:
		p.forward(w, r, p.newMiss(r, site, found))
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
	if p.visits(r.Header) >= maxVisits {
		p.opts.Logger.Warn("the origin leads back to this proxy; set --origin to the server itself, not to a balancer",
			zap.String("tenant", site.Tenant))
		loopDetected.WriteToVisitor(w, r)
		return nil
	}
	if purge.IsMethod(r.Method) {
		p.purge(w, r, site)
		return nil
	}
	if endsHere(w, r) {
		return nil
	}
	p.screenFields(r)
	if wantsH2C(r.Header) || !r.ProtoAtLeast(1, 1) {
		delete(r.Header, "Upgrade") // a server may always ignore Upgrade, and must in HTTP/1.0
	}
	return r
}
