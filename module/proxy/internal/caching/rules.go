package caching

import (
	"net/http"

	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/rules"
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
	switch {
	case uncacheable != "":
	case rules.HasCookie(r.Header, site.SessionCookie):
		httpcache.MarkSession(r.Header)
	case effect.KeysByAllCookies(r.Header):
		httpcache.MarkKeyed(r.Header)
	}
	return effect, uncacheable
}

// rulesChanged reports whether the site's rules have changed since m arrived. m must then not take a response that was
// fetched for another request: a new rule may be there to keep the two apart.
func (m *miss) rulesChanged(opts *Options) bool {
	return opts.Rules != nil && opts.Rules(m.site.Tenant).String() != m.site.Rules.String()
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
