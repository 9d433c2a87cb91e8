package caching

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/http/problem"
	"klatch/internal/purge"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/purgerequest"
)

// purger turns PURGE requests and writes into purges.
type purger struct {
	opts    *Options
	tasks   *tasks
	ingress *ingress
	cache   *cache

	retries chan struct{} // semaphore for retries of failed purges
}

// serve handles PURGE, BAN and their variants by removing the selected responses from all nodes' caches.
func (p *purger) serve(w http.ResponseWriter, r *http.Request, site *Site) {
	if !p.mayPurge(r) {
		problem.New(http.StatusForbidden, "purge-forbidden", "This address may not purge",
			"The setting purge-from has the addresses that may send PURGE and BAN. "+
				"Add this one, or use POST /v1/purge of the API.").Write(w)
		return
	}
	scopes, err := requestedScopes(r, site)
	if err != nil {
		// Most plugins ignore the response, so this is the only sign that pages stay cached.
		p.opts.Logger.Warn("purge request refused", zap.String("tenant", site.Tenant), zap.Error(err))
		problem.BadRequest("%v. Nothing was purged.", err).Write(w)
		return
	}
	ctx := context.WithoutCancel(r.Context()) // some plugins disconnect without waiting for the response
	var receipt purge.Receipt
	for some := range slices.Chunk(scopes, purge.MaxScopes) {
		if receipt, err = p.opts.Purges.Purge(ctx, site.Tenant, some...); err != nil {
			problem.Of(err).Write(w)
			return
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	// A write error means the client has disconnected.
	_, _ = fmt.Fprintf(w, "{\"epoch\":\"%d\"}\n", receipt.Epoch)
}

// requestedScopes returns the scopes that a purge request selects, without duplicates.
func requestedScopes(r *http.Request, site *Site) (scopes []string, err error) {
	selected, err := purgerequest.Parse(r)
	if err != nil {
		return nil, err
	}
	for _, one := range selected {
		one.URLs = site.Rules.WithCanonical(r.Host, one.URLs)
		more, err := one.Scopes()
		if err != nil {
			return nil, err
		}
		scopes = append(scopes, more...)
	}
	slices.Sort(scopes)
	return slices.Compact(scopes), nil
}

// mayPurge reports whether r comes directly from an address allowed to purge. Proxied requests are rejected, since they
// could originate from any client.
func (p *purger) mayPurge(r *http.Request) bool {
	return contains(p.opts.Purgers, r.RemoteAddr) &&
		r.Header["X-Forwarded-For"] == nil && r.Header["Forwarded"] == nil && r.Header["Via"] == nil
}

// invalidate purges the responses invalidated by a write (RFC 9111, section 4.4), before the write is acknowledged to
// the client. It returns a Cache-Status detail naming any nodes that did not confirm the purge.
func (p *purger) invalidate(m *miss, response *http.Response) (detail string) {
	client, tenant := m.client, m.site.Tenant
	targets, labels := p.invalidated(m, response)
	var scopes, paths []string
	for _, target := range targets {
		paths = append(paths, target.RequestURI())
		scopes = append(scopes, purge.ScopeOfURL("", target))
	}
	scopes = append(scopes, labels...)
	if len(scopes) == 0 {
		return ""
	}
	scopes = scopes[:min(len(scopes), purge.MaxScopes)]
	// The write has been applied, so the purge must survive a client disconnect.
	ctx := context.WithoutCancel(client.Context())
	receipt, err := p.opts.Purges.PurgePaced(ctx, tenant, scopes...)
	if err == nil {
		p.announceChange(tenant, paths)
		if len(receipt.Unconfirmed) == 0 {
			return ""
		}
		p.opts.Logger.Warn("purge not confirmed in time; these nodes may briefly serve stale responses",
			zap.String("tenant", tenant), zap.Strings("unconfirmed", receipt.Unconfirmed))
		return "unconfirmed by " + strings.Join(receipt.Unconfirmed, " ")
	}
	for _, target := range targets {
		p.cache.memory.entries.Invalidate(p.anonymousKey(m, target))
	}
	retrying := p.tasks.Try(p.retries, purgeTime, func(ctx context.Context) {
		p.retryPurge(ctx, tenant, scopes, paths)
	})
	p.opts.Logger.Warn("purge after write failed; other nodes may serve stale responses",
		zap.String("tenant", tenant), zap.Bool("retrying", retrying), zap.Error(err))
	return "unconfirmed"
}

const (
	// purgeTime is how long a failed purge is retried, and purgePause the delay between attempts.
	purgeTime  = 10 * time.Minute
	purgePause = time.Second
)

// announceChange invokes the Changed callback, if any.
func (p *purger) announceChange(tenant string, paths []string) {
	if p.opts.Changed != nil && len(paths) > 0 {
		p.opts.Changed(tenant, paths)
	}
}

// retryPurge retries a purge until it succeeds or ctx is done.
func (p *purger) retryPurge(ctx context.Context, tenant string, scopes, paths []string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.tasks.life, cancel)()
	for clock.Sleep(ctx, purgePause) == nil {
		if _, err := p.opts.Purges.PurgePaced(ctx, tenant, scopes...); err == nil {
			p.announceChange(tenant, paths)
			return
		}
	}
	p.opts.Logger.Error("purge after write failed permanently; purge these scopes manually",
		zap.String("tenant", tenant), zap.Strings("scopes", scopes))
}

// invalidated returns what a write outdates, as amended by m's rules: URLs in all their stored forms, and the scopes of
// tags and groups.
func (p *purger) invalidated(m *miss, response *http.Response) (targets []*url.URL, labels []string) {
	client, scheme := m.client, p.ingress.schemeOf(m.client)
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
func (p *purger) anonymousKey(m *miss, target *url.URL) cacheKey {
	r := m.client.Clone(m.client.Context())
	r.Method = http.MethodGet
	r.URL = new(*target)
	r.ContentLength = 0
	delete(r.Header, "Cookie")
	effect, _ := applyRules(r, m.site)
	return p.ingress.keyOf(r, m.site, effect)
}
