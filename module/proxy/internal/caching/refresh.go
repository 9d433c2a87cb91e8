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
	if found.object.file != nil {
		request.Header.Set("Range", "bytes=0-0") // do not read the whole file only to discard it
	}
	found.decision.Action, found.decision.Forward = httpcache.Validate, httpcache.Stale
	started := p.tasks.Try(p.refreshing, 2*p.opts.Timeout, func(ctx context.Context) {
		defer nextRefresh.Store(now + int64(refreshPause))
		request = request.WithContext(ctx)
		p.forwarder.forward(&HeadRecorder{Fields: http.Header{}}, request, p.newMiss(request, site, found))
	})
	if !started {
		nextRefresh.Store(now + int64(refreshPause))
	}
}

// HeadRecorder is an http.ResponseWriter that records the status and the header, and discards the body.
type HeadRecorder struct {
	Status int
	Fields http.Header // must not be nil
}

// Header implements http.ResponseWriter.
func (h *HeadRecorder) Header() http.Header { return h.Fields }

// WriteHeader implements http.ResponseWriter.
func (h *HeadRecorder) WriteHeader(status int) {
	if h.Status < http.StatusOK {
		h.Status = status
	}
}

// Write implements http.ResponseWriter.
func (h *HeadRecorder) Write(body []byte) (int, error) {
	h.WriteHeader(http.StatusOK)
	return len(body), nil
}
