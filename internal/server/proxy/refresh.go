package proxy

import (
	"context"
	"net/http"
	"time"

	"klatch/httpcache"
)

// refreshPause is the minimum interval between refreshes of an object. It keeps every hit from retrying a failing
// origin.
const refreshPause = time.Second

// refresh revalidates a stale object in the background. Concurrent requests for the same object start only one refresh.
func (p *Proxy) refresh(r *http.Request, site *Site, found lookupResult) {
	now := found.now.UnixNano()
	next := found.object.nextRefresh.Load()
	if now < next || !found.object.nextRefresh.CompareAndSwap(next, now+int64(refreshPause)) {
		return
	}
	found.object.counts.Refreshes.Add(1)
	request := r.Clone(context.Background()) // the refresh outlives the client's request
	request.Body = http.NoBody
	for _, name := range conditionalFields {
		delete(request.Header, name)
	}
	found.decision.Action, found.decision.Forward = httpcache.Validate, httpcache.Stale
	p.tasks.Try(p.refreshing, 2*p.opts.Timeout, func(ctx context.Context) {
		request = request.WithContext(ctx)
		p.forward(&discardResponse{header: http.Header{}}, request, p.newMiss(request, site, found))
	})
}

// discardResponse is an http.ResponseWriter that discards its output.
type discardResponse struct{ header http.Header }

// Header implements http.ResponseWriter.
func (d *discardResponse) Header() http.Header { return d.header }

// Write implements http.ResponseWriter.
func (d *discardResponse) Write(p []byte) (int, error) { return len(p), nil }

// WriteHeader implements http.ResponseWriter.
func (d *discardResponse) WriteHeader(int) {}
