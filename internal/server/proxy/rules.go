package proxy

import (
	"net/http"
	"net/url"

	"klatch/httpcache"
	"klatch/internal/cache/rules"
	"klatch/internal/purge"
)

// applyRules matches a site's rules against r, and removes from r what they hide from the cache and the origin. If r
// must not use the cache, it also returns the reason.
func applyRules(r *http.Request, site *Site) (effect *rules.Effect, uncacheable httpcache.Forward) {
	effect = site.Rules.Match(r)
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead, r.Header["Upgrade"] != nil, r.ContentLength != 0:
		uncacheable = httpcache.Method
	case removesFields(r.Header) || effect.Bypass():
		uncacheable = httpcache.Bypass
	}
	effect.Filter(r, uncacheable == "")
	if uncacheable == "" && rules.HasCookie(r.Header, site.SessionCookie) {
		httpcache.MarkSession(r.Header)
	}
	return effect, uncacheable
}

// keyOf returns the cache key of a request to which effect has been applied.
func (p *Proxy) keyOf(r *http.Request, site *Site, effect *rules.Effect) cacheKey {
	var space [96]byte
	partition := append(effect.AppendKey(space[:0], r.Header), p.forwardedKey(r)...)
	return cacheKey{site.Tenant, httpcache.PartitionedKey(p.schemeOf(r), r.Host, r.URL, partition)}
}

// routed returns site with the origins that effect chooses.
func (site *Site) routed(effect *rules.Effect) *Site {
	if effect.Origin() == nil {
		return site
	}
	other := *site
	other.Origin = effect.Origin()
	if other.Origin.Servers() != site.Origin.Servers() {
		other.HealthPath = "" // another application need not have that path
	}
	return &other
}

// applyResponseRules applies m's rules to a response from the origin.
func (m *miss) applyResponseRules(response *http.Response) {
	if m.effect == nil {
		return
	}
	status := response.StatusCode
	if status == http.StatusNotModified {
		status = http.StatusOK // it stands for a response that the client has
		if m.cacheable && m.stored != nil {
			// A 304 need not repeat the fields that rules match or extend.
			status = m.stored.Status
			response.Header = m.stored.Updated(response.Header)
		}
	}
	m.outcome = m.effect.Respond(status, response.Header)
}

// invalidated returns what a write outdates, as amended by m's rules: URLs in all their stored forms, and the scopes of
// tags and groups.
func (p *Proxy) invalidated(m *miss, response *http.Response) (targets []*url.URL, labels []string) {
	client, scheme := m.client, p.schemeOf(m.client)
	outdated := httpcache.Invalidate(client.Method, scheme, publicHost(client, scheme), client.URL,
		response.StatusCode, response.Header)
	if outdated.Keys == nil { // the request is safe or has failed
		return nil, nil
	}
	for _, tag := range m.outcome.PurgeTags {
		labels = append(labels, purge.ScopeOfTag(tag))
	}
	if m.outcome.SkipInvalidation {
		return nil, labels
	}
	for _, key := range outdated.Keys {
		if target, err := url.Parse(key); err == nil {
			targets = append(append(targets, target), m.site.Rules.Canonical(client.Host, target)...)
		}
	}
	for _, group := range outdated.Groups {
		labels = append(labels, purge.ScopeOfGroup(group))
	}
	return targets, labels
}

// anonymousKey returns the key of a GET of target that takes the same route as m, but has no cookies.
func (p *Proxy) anonymousKey(m *miss, target *url.URL) cacheKey {
	r := m.client.Clone(m.client.Context())
	r.Method = http.MethodGet
	r.URL = new(*target)
	r.ContentLength = 0
	delete(r.Header, "Cookie")
	effect, _ := applyRules(r, m.site)
	return p.keyOf(r, m.site, effect)
}
