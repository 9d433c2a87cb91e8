package server

import (
	"context"
	"crypto/tls"
	"net/http"
	"strconv"
	"strings"
	"time"

	"klatch/httpcache"
	"klatch/internal/cache/purge"
	"klatch/internal/server/console"
	"klatch/internal/server/proxy"
)

// purgePages invalidates a tenant's cached pages on all nodes, on behalf of the console.
func (h *host) purgePages(ctx context.Context, name string, pages purge.Selector) (unconfirmed []string, err error) {
	found, err := h.Tenants.ByName(name)
	if err != nil {
		return nil, err
	}
	pages.URLs = found.Upstream.Rules.WithCanonical("", pages.URLs)
	scopes, err := pages.Scopes()
	if err != nil {
		return nil, err
	}
	receipt, err := h.Purges.Purge(ctx, found.Space, scopes...)
	if err == nil {
		h.announce(found.Space, pages.Paths(), "")
	}
	return receipt.Unconfirmed, err
}

// fetchPage requests a page from this node's proxy on behalf of the console.
func (h *host) fetchPage(ctx context.Context, url, client string) (console.Cached, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return console.Cached{}, err
	}
	r.RequestURI, r.RemoteAddr = r.URL.RequestURI(), client
	if r.URL.Scheme == "https" {
		r.TLS = &tls.ConnectionState{} // the cache key includes the scheme
	}
	asked, resp := time.Now(), proxy.HeadRecorder{Fields: http.Header{}}
	h.proxied().ServeHTTP(&resp, r)
	header := resp.Fields
	status := header.Get("Cache-Status")
	age, _ := strconv.Atoi(header.Get("Age"))
	found := console.Cached{
		Hit:  strings.Contains(status, "; hit"),
		Kept: strings.Contains(status, "; hit") || strings.Contains(status, "; stored"),
		Age:  time.Duration(age) * time.Second, Status: resp.Status, Header: header,
	}
	storage := httpcache.New(h.config.Cache.Policy).Store(httpcache.Exchange{
		Method: r.Method, Request: r.Header, Status: resp.Status, Header: header,
		Requested: asked, Received: time.Now(),
	})
	if found.Reason = storage.Reason; storage.Response != nil {
		found.Left = storage.Response.TTL(time.Now())
		// Cache-Status omits "stored" for a page served from disk or by a peer.
		if site, err := h.Tenants.ByHost(r.Host); err == nil && !found.Kept {
			entries, _ := h.proxy.Entries(ctx, site.Space, r.URL) // on error, the proxy caches nothing either
			found.Kept = len(entries) > 0
		}
	}
	return found, nil
}
