package proxy

import (
	"net/http"
	"time"

	"klatch/httpcache"
	"klatch/internal/purge"
	"klatch/proto"
)

// record returns o's serialized form, used on disk and between peers.
func (o *object) record(url string) proto.HTTPObject {
	return proto.HTTPObject{
		URL: url, Epoch: o.epoch.Load(), Status: o.Status, Header: o.Header, Selecting: o.Selecting,
		Requested: o.Requested, Received: o.Received, Body: o.body,
	}
}

// varyMarker returns a record holding only a URL and its Vary field, from which a reader can compute the variant for a
// request.
func varyMarker(url string, r *httpcache.Response) proto.HTTPObject {
	return proto.HTTPObject{URL: url, Header: map[string][]string{"Vary": r.Vary()}}
}

// restore converts a record to an object. It returns nil if the record is for a different URL.
func (p *Proxy) restore(key cacheKey, r proto.HTTPObject) *object {
	if r.URL != key.url {
		return nil
	}
	return p.newObject(key, p.opts.Policy.Restore(httpcache.Head{
		Status: r.Status, Header: r.Header, Selecting: r.Selecting, Requested: r.Requested, Received: r.Received,
	}), r.Body, r.Epoch)
}

func (p *Proxy) newObject(key cacheKey, response *httpcache.Response, body []byte, epoch uint64) *object {
	target := key.parse()
	o := &object{
		Response: response, body: body, variant: response.Variant(),
		scopes: purge.ScopesOf("", target, response), softScopes: purge.ScopesOf(purge.SoftPrefix, target, response),
		counts: p.countsOf(key.tenant), via: p.appendVia(response.Header["Via"]),
	}
	o.transcoded = p.memory.transcodedFor(key, o)
	o.epoch.Store(epoch)
	o.softEpoch.Store(epoch)
	return o
}

// servable reports whether o can be served for the request without contacting the origin.
func (p *Proxy) servable(o *object, request http.Header) bool {
	return o != nil && o.Matches(request) && p.alive(o) && !p.softPurged(o) && p.isFresh(o, request) && o.hasBody()
}

// keep caches o in memory unless it was purged during the fetch. If o needs revalidation on every use, request
// collapsing is disabled for the URL.
func (p *Proxy) keep(key cacheKey, o *object) {
	if !p.alive(o) {
		return
	}
	var notShared time.Time
	if !p.reusable(o) {
		notShared = p.opts.Now().Add(notSharedTime)
	}
	p.memory.put(key, o, notShared)
}

// reusable reports whether o can be served, without prior revalidation, for a request with no cache directives.
func (p *Proxy) reusable(o *object) bool {
	action := p.opts.Policy.Reuse(http.MethodGet, nil, o.Response, p.opts.Now()).Action
	return action == httpcache.Use || action == httpcache.UseAndRefresh
}

// isFresh reports whether o is fresh enough for a request, so that the origin need not be contacted. A nil request has
// no cache directives.
func (p *Proxy) isFresh(o *object, request http.Header) bool {
	return p.opts.Policy.Reuse(http.MethodGet, request, o.Response, p.opts.Now()).Action == httpcache.Use
}
