package proxy

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"klatch/httpcache"
	"klatch/internal/cache/purge"
	"klatch/internal/sys/clock"
	"klatch/internal/web/problem"
)

// methodPurge is the method that many programs use to purge a URL. No standard defines it.
const methodPurge = "PURGE"

// purge answers a PURGE request: it removes the URL from the caches of all nodes.
func (p *Proxy) purge(w http.ResponseWriter, r *http.Request, site *Site) {
	if !p.mayPurge(r) {
		problem.Problem{
			Name: "purge-forbidden", Status: http.StatusForbidden, Title: "This address may not purge",
			Detail: "The setting purge-from has the addresses that may send PURGE. Add this one, or use POST /v1/purge of the API.",
		}.Write(w)
		return
	}
	receipt, err := p.opts.Purges.Purge(r.Context(), site.Tenant, purge.ScopeOfURL("", r.URL))
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = fmt.Fprintf(w, "{\"epoch\":%q}\n", strconv.FormatUint(receipt.Epoch, 10)) // fails only if the client has gone
}

// mayPurge reports whether a request comes directly from an address that may purge. It refuses requests that came through a
// proxy, because the proxy may pass on requests of any client.
func (p *Proxy) mayPurge(r *http.Request) bool {
	return contains(p.opts.Purgers, r.RemoteAddr) &&
		r.Header["X-Forwarded-For"] == nil && r.Header["Forwarded"] == nil && r.Header["Via"] == nil
}

// invalidate purges the stored responses that a write has made outdated (RFC 9111, section 4.4). The client gets the answer to
// its write only after the purge. If some nodes have not confirmed the purge, the result names them, for the detail of
// Cache-Status.
func (p *Proxy) invalidate(m *miss, response *http.Response) (detail string) {
	client, tenant := m.client, m.site.Tenant
	outdated := httpcache.Invalidate(client.Method, p.schemeOf(client), client.Host, client.URL, response.StatusCode, response.Header)
	var scopes, paths []string
	for _, key := range outdated.Keys {
		if target, err := url.Parse(key); err == nil {
			paths = append(paths, target.RequestURI())
			scopes = append(scopes, purge.ScopeOfURL("", target))
		}
	}
	for _, group := range outdated.Groups {
		scopes = append(scopes, purge.ScopeOfGroup(group))
	}
	if len(scopes) == 0 {
		return ""
	}
	scopes = scopes[:min(len(scopes), purge.MaxScopes)]
	// The write has happened, so the purge must not end when the client leaves.
	receipt, err := p.opts.Purges.Purge(context.WithoutCancel(client.Context()), tenant, scopes...)
	if err == nil {
		p.announceChange(tenant, paths)
		if len(receipt.Unconfirmed) == 0 {
			return ""
		}
		p.opts.Logger.Warn("nodes have not confirmed a purge in time; for some seconds they may answer with responses from before a write",
			zap.String("tenant", tenant), zap.Strings("unconfirmed", receipt.Unconfirmed))
		return "unconfirmed by " + strings.Join(receipt.Unconfirmed, " ")
	}
	for _, key := range outdated.Keys {
		p.memory.entries.Invalidate(cacheKey{tenant, key})
	}
	retrying := p.tasks.Try(p.purging, purgeTime, func(ctx context.Context) { p.retryPurge(ctx, tenant, scopes, paths) })
	p.opts.Logger.Warn("the purge after a write has failed; other nodes may answer with responses from before the write",
		zap.String("tenant", tenant), zap.Bool("retrying", retrying), zap.Error(err))
	return "unconfirmed"
}

const (
	// purgeTime is how long a failed purge is retried. purgePause is the time between two tries.
	purgeTime  = 10 * time.Minute
	purgePause = time.Second
)

// announceChange calls the Changed option.
func (p *Proxy) announceChange(tenant string, paths []string) {
	if p.opts.Changed != nil && len(paths) > 0 {
		p.opts.Changed(tenant, paths)
	}
}

// retryPurge tries a purge again until it succeeds or ctx ends.
func (p *Proxy) retryPurge(ctx context.Context, tenant string, scopes, paths []string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.life, cancel)()
	for clock.Sleep(ctx, purgePause) == nil {
		if _, err := p.opts.Purges.Purge(ctx, tenant, scopes...); err == nil {
			p.announceChange(tenant, paths)
			return
		}
	}
	p.opts.Logger.Error("the purge after a write has failed for good; purge these scopes by hand", zap.String("tenant", tenant), zap.Strings("scopes", scopes))
}
