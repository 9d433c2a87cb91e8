package caching

import (
	"klatch/module/proxy/internal/httpcache"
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
func (c *cache) restore(key cacheKey, r proto.HTTPObject) *object {
	if r.URL != key.url {
		return nil
	}
	return c.newObject(key, c.opts.Policy.Restore(httpcache.Head{
		Status: r.Status, Header: r.Header, Selecting: r.Selecting, Requested: r.Requested, Received: r.Received,
	}), r.Body, r.Epoch)
}
