package caching

import (
	"net/http"

	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/rules"
)

// miss is a request that cannot be served from memory.
type miss struct {
	site   *Site
	client *http.Request     // the original request
	reason httpcache.Forward // why it missed
	reply  http.Header       // the client's response header; set by forward
	cancel func(cause error) // aborts the request, but not a fetch that it shares; set by forward

	stopInterrupt func() bool // see interruptAt

	effect  *rules.Effect // of the rules that match the request
	outcome rules.Outcome // of the rules that match the origin's response

	// The remaining fields are set only for cacheable requests.
	cacheable   bool
	credentials httpcache.Credentials
	key         cacheKey
	query       string  // before the rules filtered it
	variant     string  // variant needed; empty if the URL's Vary field is unknown
	epoch       uint64  // purge epoch when the request arrived
	stored      *object // stale response to revalidate, or nil
	fetchAlone  bool    // do not join another request's flight
	reload      bool    // the client requires the origin; skip peers
	local       bool    // peers would not share their response; see isLocalOnly
	purged      bool    // the cached response had been purged
}

func (p *Proxy) newMiss(r *http.Request, site *Site, found lookupResult) *miss {
	credentials := p.opts.Policy.Credentials(r.Header)
	m := &miss{
		site: site, client: r, reason: found.decision.Forward, cacheable: found.known && r.Method == http.MethodGet,
		effect: found.effect, credentials: credentials, key: found.key, epoch: found.epoch, purged: found.purged,
		fetchAlone: found.entry.notShared(credentials, found.now), reload: found.decision.Forward == httpcache.Request,
		query: found.query,
	}
	if found.entry != nil && len(found.entry.objects) > 0 {
		latest := found.entry.objects[0]
		m.variant, m.local = p.opts.Policy.VariantFor(r.Header, latest.Vary())
		m.local = m.local || isLocalOnly(latest.Response, latest.length())
	}
	if p.hop.visits(r.Header) > 0 {
		m.fetchAlone = true // a looping request could deadlock on its own flight
	}
	if found.decision.Action == httpcache.Validate {
		m.stored = found.object
	} else if credentials == httpcache.Authorized {
		m.fetchAlone = true
	}
	return m
}

// isPersonal reports whether the origin may get the request's Range or Authorization. An unshareable response to such a
// request says nothing about other requests for the URL.
func (m *miss) isPersonal() bool {
	return m.fetchAlone && m.hasRange() || m.credentials == httpcache.Authorized
}

// needsOrigin reports whether m must go to the origin, without trying the disk and peers.
func (m *miss) needsOrigin() bool { return m.fetchAlone || m.reload }

type missKey struct{}

// missOf returns the miss that forward attached to r's context.
func missOf(r *http.Request) *miss { return r.Context().Value(missKey{}).(*miss) }
