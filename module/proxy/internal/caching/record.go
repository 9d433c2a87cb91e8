package caching

import (
	"time"

	"klatch/module/proxy/internal/httpcache"
	"klatch/proto"
)

const (
	recordSchema = 1
	recordFields = 9
)

// objectRecord is the serialized form of an object.
type objectRecord struct {
	URL       string // cache key
	Epoch     uint64 // purge epoch known when the fetch began
	Status    int
	Header    map[string][]string
	Selecting map[string][]string // values of the request headers named by Vary

	Requested, Received time.Time // millisecond precision

	Body []byte
}

// Encode returns the msgpack encoding.
func (o objectRecord) Encode() []byte { return proto.EncodeRecord(o.wire, len(o.Body)) }

// decodeRecord decodes the output of [objectRecord.Encode]. The result does not alias p.
func decodeRecord(p []byte) (objectRecord, error) {
	var o objectRecord
	err := proto.DecodeInto(&o, p, "HTTP object", (*objectRecord).wire)
	return o, err
}

func (o *objectRecord) wire(c *proto.Codec) {
	c.Record(recordSchema, recordFields, 0)
	c.String(&o.URL)
	c.Uint(&o.Epoch)
	proto.Clamped(c, &o.Status, 999)
	c.Header(&o.Header)
	c.Header(&o.Selecting)
	c.Time(&o.Requested)
	c.Time(&o.Received)
	c.Bytes(&o.Body)
}

// record returns o's serialized form, used on disk and between peers.
func (o *object) record(url string) objectRecord {
	return objectRecord{
		URL: url, Epoch: o.epoch.Load(), Status: o.Status, Header: o.Header, Selecting: o.Selecting,
		Requested: o.Requested, Received: o.Received, Body: o.body,
	}
}

// varyMarker returns a record holding only a URL and its Vary field, from which a reader can compute the variant for a
// request.
func varyMarker(url string, r *httpcache.Response) objectRecord {
	return objectRecord{URL: url, Header: map[string][]string{"Vary": r.Vary()}}
}

// restore converts a record to an object. It returns nil if the record is for a different URL.
func (c *cache) restore(key cacheKey, r objectRecord) *object {
	if r.URL != key.url {
		return nil
	}
	return c.newObject(key, c.opts.Policy.Restore(httpcache.Head{
		Status: r.Status, Header: r.Header, Selecting: r.Selecting, Requested: r.Requested, Received: r.Received,
	}), r.Body, r.Epoch)
}
