package proxy

import (
	"net/http"
	"time"

	"klatch/httpcache"
)

// lookupResult has the stored response for a request, and the decision of the policy.
type lookupResult struct {
	key      cacheKey
	heard    uint64  // the highest purge epoch that this node knows
	epoch    uint64  // the purge epoch in the store, for the response that will be fetched; not set for hits
	known    bool    // whether this node knows the purges; if not, it may not use or store any response
	entry    *entry  // what memory has for the URL, or nil
	object   *object // the stored response to use or to validate, or nil
	decision httpcache.Decision
	purged   bool // a stored response was found, but it has been purged
	now      time.Time
}

// lookup finds the stored response for a request, and asks the policy what to do with it.
func (p *Proxy) lookup(r *http.Request, site *Site) lookupResult {
	found := lookupResult{key: cacheKey{site.Tenant, httpcache.Key(p.schemeOf(r), r.Host, r.URL)}, now: p.opts.Now()}
	var err error
	if found.heard, err = p.opts.Purges.Latest(r.Context(), site.Tenant); err != nil {
		return found.withoutPurges()
	}
	found.known = true
	var stored *httpcache.Response
	e := p.memory.get(found.key)
	if e != nil {
		found.entry, found.object = e, e.find(r.Header)
	}
	if found.object != nil && found.object.softEpoch.Load() < found.heard { // there was a purge since the last check of this object
		p.checkPurged(&found)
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

// withoutPurges returns the result for the case that this node cannot find out what was purged. The request then bypasses the
// cache.
func (found lookupResult) withoutPurges() lookupResult {
	return lookupResult{key: found.key, now: found.now, decision: httpcache.Decision{Action: httpcache.Fetch, Forward: httpcache.Bypass}}
}

// checkPurged checks whether the found object was purged. A purged object is removed. After a soft purge, the object becomes
// stale.
func (p *Proxy) checkPurged(found *lookupResult) {
	o := found.object
	switch {
	case !p.alive(o):
		p.memory.drop(found.key, o)
		found.object, found.purged = nil, true
	case p.softPurged(o):
		stale := p.newObject(found.key, o.Expire(found.now), o.body, o.epoch.Load())
		stale.softEpoch.Store(found.heard)
		p.keep(found.key, stale)
		found.object = stale
	}
}

// softPurged reports whether a soft purge has made an object stale.
func (p *Proxy) softPurged(o *object) bool {
	return !p.opts.Purges.Alive(o.counts.tenant, o.softEpoch.Load(), o.softScopes...)
}

// alive returns false if this node knows of a purge that removes the object.
func (p *Proxy) alive(o *object) bool {
	return p.opts.Purges.Alive(o.counts.tenant, o.epoch.Load(), o.scopes...)
}
