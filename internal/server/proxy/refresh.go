package proxy

import (
	"context"
	"net/http"
	"time"

	"klatch/httpcache"
)

// refreshPause is the shortest time between two refreshes of an object. Without it, each hit would ask a failing origin again.
const refreshPause = time.Second

// refresh validates a stale object in the background. If several requests find the same stale object, only one of them starts
// the refresh.
func (p *Proxy) refresh(r *http.Request, site *Site, found lookupResult) {
	now := found.now.UnixNano()
	next := found.object.nextRefresh.Load()
	if now < next || !found.object.nextRefresh.CompareAndSwap(next, now+int64(refreshPause)) {
		return
	}
	found.object.counts.Refreshes.Add(1)
	request := r.Clone(context.Background()) // the refresh continues after the client has its answer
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

// discardResponse is an http.ResponseWriter for a response that no client waits for.
type discardResponse struct{ header http.Header }

// Header implements http.ResponseWriter.
func (d *discardResponse) Header() http.Header { return d.header }

// Write implements http.ResponseWriter.
func (d *discardResponse) Write(p []byte) (int, error) { return len(p), nil }

// WriteHeader implements http.ResponseWriter.
func (d *discardResponse) WriteHeader(int) {}
