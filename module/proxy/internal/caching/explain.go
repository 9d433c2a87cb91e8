package caching

import (
	"fmt"
	"net/http"

	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/inspect"
	"klatch/module/proxy/internal/purgerequest"
	"klatch/module/proxy/internal/rules"
)

// Explain reports what Serve would do with r, which it may modify. It runs the same steps up to the point where Serve
// would serve or forward the request, so it never purges, fetches or counts a request.
func (p *Proxy) Explain(r *http.Request, site *Site) inspect.CacheReport {
	if purgerequest.IsMethod(r.Method) {
		return inspect.CacheReport{Outcome: inspect.Local, Reason: "the request is a purge"}
	}
	own := HeadRecorder{Fields: http.Header{}}
	r = p.admit(&own, r, site)
	if r == nil {
		return own.Report()
	}
	effect, uncacheable := applyRules(r, site)
	report := inspect.CacheReport{Matched: effect.Explain(0, nil), Origin: site.routed(effect).Origin.String()}
	if uncacheable != "" {
		report.Outcome, report.Reason = inspect.Bypass, whyUncacheable(uncacheable, effect, report.Matched)
		return report
	}
	found := p.cache.lookup(r, p.ingress.keyOf(r, site, effect), effect)
	if !found.known {
		report.Outcome, report.Reason = inspect.Bypass, "this node cannot check for purges, because the store is down"
		return report
	}
	m := p.newMiss(r, site, found)
	epoch := max(found.latest, found.epoch)
	onDisk := p.cache.readFromDisk(r.Context(), m.key, "", r.Header, epoch)
	report.Outcome, report.Reason = outcomeOf(found, m, p.cache.servable(onDisk, r.Header))
	report.Key = m.key.url
	report.NotStored = p.cache.notStored.find(m.key, m.credentials)
	report.Entries = p.cache.entries(r, m.key, onDisk, epoch)
	return report
}

// Report explains a response that the proxy wrote without the cache or the origin.
func (h *HeadRecorder) Report() inspect.CacheReport {
	return inspect.CacheReport{
		Outcome: inspect.Local,
		Reason:  fmt.Sprintf("the proxy itself responds with %d %s", h.Status, http.StatusText(h.Status)),
	}
}

func whyUncacheable(reason httpcache.Forward, effect *rules.Effect, matched rules.Explanation) string {
	switch {
	case reason == httpcache.Method:
		return "only GET and HEAD requests without Upgrade use the cache"
	case matched.Ambiguous:
		return "which rules match depends on how the origin normalizes the path"
	case effect.Bypass():
		return "a rule bypasses the cache"
	}
	return "the Connection header hides other headers from the origin"
}

// outcomeOf describes the result of a lookup. onDisk tells whether the disk tier has a response that can be served.
func outcomeOf(found lookupResult, m *miss, onDisk bool) (inspect.Outcome, string) {
	switch action := found.decision.Action; {
	case action == httpcache.Use:
		return inspect.Hit, "served from the cache"
	case action == httpcache.UseAndRefresh:
		return inspect.Hit, "served stale, and revalidated in the background"
	case action == httpcache.Refuse:
		return inspect.Local, "the request has only-if-cached, and no response in memory can be used"
	case action == httpcache.Validate && m.reload:
		return inspect.Revalidate, "the request demands revalidation. A rule with ignore-no-cache overrides that"
	case action == httpcache.Validate:
		return inspect.Revalidate, "the response is stale or has no-cache, so it is revalidated first"
	case onDisk && m.cacheable && !m.needsOrigin():
		return inspect.Hit, "served from the disk"
	case found.purged:
		return inspect.Miss, "the response was purged"
	case m.reason == httpcache.VaryMiss:
		return inspect.Miss, "no cached variant matches the request's headers and credentials"
	}
	return inspect.Miss, "no response is stored under this key"
}
