package caching

import (
	"context"
	"math"
	"net/http"
	"time"

	"klatch/module/proxy/internal/httpcache"
)

// refreshPause is the minimum interval between refreshes of an object. It keeps every hit from retrying a failing
// origin.
const refreshPause = time.Second

// refresh revalidates a stale object in the background. An object has at most one refresh at a time, so that a few
// URLs that hang cannot occupy all slots.
func (p *Proxy) refresh(r *http.Request, site *Site, found lookupResult) {
	now, nextRefresh := found.now.UnixNano(), &found.object.nextRefresh
	if next := nextRefresh.Load(); now < next || !nextRefresh.CompareAndSwap(next, math.MaxInt64) {
		return
	}
	found.object.counts.Refreshes.Add(1)
	request := r.Clone(context.Background()) // the refresh outlives the client's request
	request.Body = http.NoBody
	for _, name := range conditionalFields {
		delete(request.Header, name)
	}
	found.decision.Action, found.decision.Forward = httpcache.Validate, httpcache.Stale
	started := p.tasks.Try(p.refreshing, 2*p.opts.Timeout, func(ctx context.Context) {
		defer nextRefresh.Store(now + int64(refreshPause))
		request = request.WithContext(ctx)
		p.forwarder.forward(nullWriter{}, request, p.newMiss(request, site, found))
	})
	if !started {
		nextRefresh.Store(now + int64(refreshPause))
	}
}

// nullWriter is an http.ResponseWriter that discards the response.
type nullWriter http.Header

// Header implements http.ResponseWriter.
func (w nullWriter) Header() http.Header { return http.Header(w) }

// WriteHeader implements http.ResponseWriter.
func (nullWriter) WriteHeader(int) {}

// Write implements http.ResponseWriter.
func (nullWriter) Write(body []byte) (int, error) { return len(body), nil }
