package caching

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httputil"

	"go.uber.org/zap"

	"klatch/internal/http/fastpath"
	"klatch/internal/http/problem"
	"klatch/module/proxy/internal/httpcache"
)

// methodExplain asks for the [Explanation] of a GET. It is a method rather than a header, so that no cache in front of
// the proxy stores the response, whatever that cache makes of Cache-Control and Vary.
const methodExplain = "EXPLAIN"

// The values of Explanation.Result.
const (
	resultCached      = "cached"      // the request is a hit
	resultCacheable   = "cacheable"   // it is a miss, whose response would be reused
	resultUncacheable = "uncacheable" // every such request reaches the origin
)

// Explanation says whether a node would serve a GET from its cache, and why not.
type Explanation struct {
	Result string   `json:"result"`
	Reason string   `json:"reason,omitzero"` // unless the result is cached; docs/modules/http-cache.md lists them
	Rule   string   `json:"rule,omitzero"`   // the rule to blame, if the reason is "rule"
	Rules  []string `json:"rules,omitzero"`  // all that apply
	Status int      `json:"status,omitzero"` // of the cached or fetched response
}

// serveExplanation handles methodExplain.
func (p *Proxy) serveExplanation(w http.ResponseWriter, r *http.Request, site *Site) {
	if !p.purger.mayPurge(r) {
		problem.New(http.StatusForbidden, "purge-forbidden", "This address may not purge",
			"Only the addresses in the setting purge-from may send EXPLAIN. Use klatch explain instead.").Write(w)
		return
	}
	fastpath.Leave(w)
	explanation := p.Explain(r, site)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(explanation) // fails only if the client has disconnected
}

// Explain says how p would handle a GET with the URL and header of r. It may send that request to the origin, but never
// stores the response. The caller must check that whoever asks may purge the site.
func (p *Proxy) Explain(r *http.Request, site *Site) Explanation {
	r = r.Clone(r.Context())
	r.Method = http.MethodGet
	r.Body = http.NoBody
	r.ContentLength = 0
	r.TransferEncoding = nil
	for _, name := range conditionalFields { // a miss fetches the whole response
		delete(r.Header, name)
	}
	r = p.admit(nullWriter{}, r, site)
	if r == nil {
		return Explanation{Result: resultUncacheable, Reason: "refused"}
	}
	effect, uncacheable := applyRules(r, site)
	applied, rule := effect.Explain(nil)
	if uncacheable != "" {
		return Explanation{Result: resultUncacheable, Reason: "unusual-request", Rules: applied}.blame(rule)
	}
	found := p.cache.lookup(r, p.ingress.keyOf(r, site, effect), effect)
	if !found.known {
		return Explanation{Result: resultUncacheable, Reason: "store-down", Rules: applied}
	}
	if action := found.decision.Action; action == httpcache.Use || action == httpcache.UseAndRefresh {
		outcome := effect.Respond(found.object.Status, found.object.Updated(nil))
		applied, _ = effect.Explain(&outcome)
		return Explanation{Result: resultCached, Rules: applied, Status: found.object.Status}
	}
	return p.explainMiss(p.newMiss(r, site.routed(effect), found))
}

// blame returns e with the given rule as its reason, unless that is empty.
func (e Explanation) blame(rule string) Explanation {
	if rule != "" {
		e.Reason = "rule"
		e.Rule = rule
	}
	return e
}

// explainMiss fetches the response to m, and explains what the cache would do with it.
func (p *Proxy) explainMiss(m *miss) Explanation {
	ctx, cancel := context.WithTimeout(context.WithValue(m.client.Context(), missKey{}, m), p.opts.Timeout)
	defer cancel()
	request := &httputil.ProxyRequest{In: m.client.WithContext(ctx), Out: m.client.Clone(ctx)}
	httpcache.RemoveHopByHop(request.Out.Header) // as httputil.ReverseProxy does for a real miss
	p.forwarder.rewrite(request)
	if request.Out.Header["User-Agent"] == nil {
		request.Out.Header.Set("User-Agent", "") // or net/http would send its own
	}
	var reason string
	response, exchange, err := p.origin.call(m, request.Out)
	if err == nil {
		defer response.Body.Close()
		reason, err = p.whyNotReused(response, exchange)
	}
	if err != nil {
		p.opts.Logger.Warn("the origin failed", zap.String("tenant", m.site.Tenant), zap.Error(err))
		reason = "origin-failed"
	}
	applied, rule := m.effect.Explain(&m.outcome)
	e := Explanation{Result: resultCacheable, Reason: string(m.reason), Rules: applied, Status: exchange.Status}
	if reason != "" {
		e.Result = resultUncacheable
		e.Reason = reason
		return e.blame(rule)
	}
	if m.purged {
		e.Reason = "purged"
	}
	return e
}

// whyNotReused returns the reason that a response would not spare the origin the next request, or "" if it would.
func (p *Proxy) whyNotReused(response *http.Response, exchange httpcache.Exchange) (reason string, err error) {
	storage := p.opts.Policy.Store(exchange)
	switch {
	case isEventStream(response):
		return "event-stream", nil
	case storage.Response == nil:
		return storage.Reason, nil
	case !p.cache.reusable(&object{Response: storage.Response}):
		return storage.Response.WhyNotFresh(), nil
	}
	size, limit := response.ContentLength, int64(p.opts.MaxObject)
	if size < 0 {
		size, err = io.Copy(io.Discard, io.LimitReader(response.Body, limit+1))
	}
	if size > limit {
		return "too-large", nil
	}
	return "", err
}
