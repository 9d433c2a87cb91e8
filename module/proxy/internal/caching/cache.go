package caching

import (
	"net/http"
	"sync/atomic"
	"time"

	"klatch/internal/purge"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/rules"
)

// cache holds this node's responses, in memory and on disk, and knows which of them may still be served.
type cache struct {
	opts     *Options
	hop      *hop
	counters *counters

	memory *memory
	disk   *diskTier // nil if there is none
	gzip   *compressor
}

// lookupResult is the stored response for a request and the policy's decision.
type lookupResult struct {
	key      cacheKey
	effect   *rules.Effect
	query    string  // before the rules filtered it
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
func (c *cache) lookup(r *http.Request, key cacheKey, effect *rules.Effect) lookupResult {
	found := lookupResult{key: key, effect: effect, now: c.opts.Now()}
	var err error
	if found.latest, err = c.opts.Purges.Latest(r.Context(), key.tenant); err != nil {
		return found.withoutPurges()
	}
	found.known = true
	var stored *httpcache.Response
	e := c.memory.get(found.key)
	if e != nil {
		found.entry = e
		found.object = e.find(r.Header)
	}
	// Recheck only if there has been a purge since the last check.
	if found.object != nil && found.object.softEpoch.Load() < found.latest {
		c.checkPurged(&found)
	}
	if found.object != nil {
		stored = found.object.Response
	}
	found.decision = c.opts.Policy.Reuse(r.Method, r.Header, stored, found.now)
	if stored == nil && e != nil && len(e.objects) > 0 && !found.purged {
		found.decision.Forward = httpcache.VaryMiss
	}
	if found.decision.Action != httpcache.Use {
		if found.epoch, err = c.opts.Purges.Current(r.Context(), key.tenant); err != nil {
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
func (c *cache) checkPurged(found *lookupResult) {
	o := found.object
	switch {
	case !c.alive(o):
		c.memory.drop(found.key, o)
		found.object, found.purged = nil, true
	case c.softPurged(o):
		stale := c.withBodyOf(o, found.key, o.Expire(found.now), o.epoch.Load())
		stale.softEpoch.Store(found.latest)
		c.keep(found.key, stale)
		found.object = stale
	}
}

// softPurged reports whether a soft purge applies to o.
func (c *cache) softPurged(o *object) bool {
	return !c.opts.Purges.Alive(o.counts.tenant, o.softEpoch.Load(), o.softScopes...)
}

// alive reports whether o is unaffected by all hard purges known to this node.
func (c *cache) alive(o *object) bool {
	return c.opts.Purges.Alive(o.counts.tenant, o.epoch.Load(), o.scopes...)
}

// aliveSince reports whether response is unaffected by hard and soft purges after epoch. Before the response arrives
// its tags and groups are unknown, so only URL and path purges are checked.
func (c *cache) aliveSince(epoch uint64, key cacheKey, response *httpcache.Response) bool {
	scopes, softScopes := scopesOf(key, response)
	return c.opts.Purges.Alive(key.tenant, epoch, scopes...) &&
		c.opts.Purges.Alive(key.tenant, epoch, softScopes...)
}

// scopesOf returns the scopes of the hard and the soft purges that affect a response.
func scopesOf(key cacheKey, r *httpcache.Response) (hard, soft []string) {
	target := key.parse()
	return purge.ScopesOf("", target, r.Tags, r.Groups), purge.ScopesOf(purge.SoftPrefix, target, r.Tags, r.Groups)
}

// raiseEpochs implements [Proxy.RaiseEpochs].
func (c *cache) raiseEpochs(tenant string, epoch uint64) {
	for key, e := range c.memory.entries.All() {
		if key.tenant != tenant {
			continue
		}
		for _, o := range e.objects {
			if !c.alive(o) {
				continue
			}
			softPurged := c.softPurged(o)
			raise(&o.epoch, epoch)
			o.offered.Store(false) // rewrite it: the file has the old epoch
			if !softPurged {
				raise(&o.softEpoch, epoch)
			}
		}
	}
}

// raise atomically increases value to at least epoch.
func raise(value *atomic.Uint64, epoch uint64) {
	for old := value.Load(); old < epoch && !value.CompareAndSwap(old, epoch); old = value.Load() {
	}
}

func (c *cache) newObject(key cacheKey, response *httpcache.Response, body []byte, epoch uint64) *object {
	scopes, softScopes := scopesOf(key, response)
	o := &object{
		Response: response, body: body, variant: response.Variant(),
		scopes: scopes, softScopes: softScopes,
		counts: c.counters.of(key.tenant), via: c.hop.appendVia(response.Header["Via"]),
	}
	if response.Compressible(o.length()) {
		o.gzipBody = new(gzipBody)
	}
	o.epoch.Store(epoch)
	o.softEpoch.Store(epoch)
	return o
}

// withBodyOf is like newObject for a response that has the same body as old.
func (c *cache) withBodyOf(old *object, key cacheKey, response *httpcache.Response, epoch uint64) *object {
	o := c.newObject(key, response, old.body, epoch)
	if o.gzipBody != nil && old.gzipBody != nil {
		o.gzipBody = old.gzipBody
	}
	return o
}

// servable reports whether o can be served for the request without contacting the origin.
func (c *cache) servable(o *object, request http.Header) bool {
	return o != nil && o.Matches(request) && c.alive(o) && !c.softPurged(o) && c.isFresh(o, request)
}

// keep caches o in memory unless it was purged during the fetch. If o needs revalidation on every use, request
// collapsing is disabled for the URL.
func (c *cache) keep(key cacheKey, o *object) {
	if !c.alive(o) {
		return
	}
	var notShared time.Time
	if !c.reusable(o) {
		notShared = c.opts.Now().Add(notSharedTime)
	}
	c.memory.put(key, o, notShared)
}

// reusable reports whether o can be served, without prior revalidation, for a request with no cache directives.
func (c *cache) reusable(o *object) bool {
	action := c.opts.Policy.Reuse(http.MethodGet, nil, o.Response, c.opts.Now()).Action
	return action == httpcache.Use || action == httpcache.UseAndRefresh
}

// isFresh reports whether o is fresh enough for a request, so that the origin need not be contacted. A nil request has
// no cache directives.
func (c *cache) isFresh(o *object, request http.Header) bool {
	return c.opts.Policy.Reuse(http.MethodGet, request, o.Response, c.opts.Now()).Action == httpcache.Use
}

// markNotShared disables collapsing for requests like m for notSharedTime.
func (c *cache) markNotShared(m *miss) {
	if !m.isPersonal() {
		c.memory.markNotShared(m.key, m.credentials, c.opts.Now().Add(notSharedTime))
	}
}
