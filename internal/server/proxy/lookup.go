package proxy

import (
	"net/http"
	"time"

	"klatch/httpcache"
	"klatch/internal/cache/rules"
)

// lookupResult is the stored response for a request and the policy's decision.
type lookupResult struct {
	key      cacheKey
	effect   *rules.Effect
	latest   uint64  // latest purge epoch known to this node
	epoch    uint64  // the store's purge epoch, for the fetch; not set on hits
	known    bool    // purge state is available; if not, the cache is bypassed
	entry    *entry  // the URL's in-memory entry, or nil
	object   *object // response to serve or revalidate, or nil
	decision httpcache.Decision
	purged   bool // a stored response was found but had been purged
	now      time.Time
}

// lookup finds the stored response for a request and applies the policy.
func (p *Proxy) lookup(r *http.Request, site *Site, effect *rules.Effect) lookupResult {
	found := lookupResult{key: p.keyOf(r, site, effect), effect: effect, now: p.opts.Now()}
	var err error
	if found.latest, err = p.opts.Purges.Latest(r.Context(), site.Tenant); err != nil {
		return found.withoutPurges()
	}
	found.known = true
	var stored *httpcache.Response
	e := p.memory.get(found.key)
	if e != nil {
		found.entry = e
		found.object = e.find(r.Header)
	}
	// Recheck only if there has been a purge since the last check.
	if found.object != nil && found.object.softEpoch.Load() < found.latest {
		p.checkPurged(&found)
	}
	if found.object != nil && !found.object.hasBody() {
		p.memory.drop(found.key, found.object)
		found.object, e = nil, nil
	}
	if found.object != nil {
		stored = found.object.Response
	}
	found.decision = p.opts.Policy.Reuse(r.Method, r.Header, stored, found.now)
	if stored == nil && e != nil && len(e.objects) > 0 && !found.purged {
		found.decision.Forward = httpcache.VaryMiss
	}
	if found.decision.Action != httpcache.Use {
		if found.epoch, err = p.opts.Purges.Current(r.Context(), site.Tenant); err != nil {
			return found.withoutPurges()
		}
	}
	return found
}

// withoutPurges returns a result that bypasses the cache, for when purge state is unavailable.
func (found lookupResult) withoutPurges() lookupResult {
	return lookupResult{
		key: found.key, effect: found.effect, now: found.now,
		decision: httpcache.Decision{Action: httpcache.Fetch, Forward: httpcache.Bypass},
	}
}

// checkPurged drops the found object if it was purged, or marks it stale if it was soft-purged.
func (p *Proxy) checkPurged(found *lookupResult) {
	o := found.object
	switch {
	case !p.alive(o):
		p.memory.drop(found.key, o)
		found.object, found.purged = nil, true
	case p.softPurged(o):
		stale := p.withBodyOf(o, found.key, o.Expire(found.now), o.epoch.Load())
		stale.softEpoch.Store(found.latest)
		p.keep(found.key, stale)
		found.object = stale
	}
}

// softPurged reports whether a soft purge applies to o.
func (p *Proxy) softPurged(o *object) bool {
	return !p.opts.Purges.Alive(o.counts.tenant, o.softEpoch.Load(), o.softScopes...)
}

// alive reports whether o is unaffected by all hard purges known to this node.
func (p *Proxy) alive(o *object) bool {
	return p.opts.Purges.Alive(o.counts.tenant, o.epoch.Load(), o.scopes...)
}
