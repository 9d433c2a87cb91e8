package caching

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"

	"klatch/module/proxy/internal/httpcache"
)

// A response is stored in the coding that the origin sent, identity or gzip. Other codings are derived from that body
// when a client first asks for them. They belong to the object, so they are purged, revalidated and evicted with it,
// and are never written to disk or sent to peers.

// codings holds the conversions of one body. Objects with the same body share it, so that it survives revalidation.
type codings [httpcache.Zstd + 1]struct {
	mu   sync.Mutex             // held during the conversion, so that it happens once
	body atomic.Pointer[[]byte] // nil before the conversion; points to nil if the body cannot be converted
}

// transcoded is the part of an object that serves it in other codings.
type transcoded struct {
	bodies  *codings
	objects [len(codings{})]atomic.Pointer[object] // only for Reply and bodyOf
}

// transcodedFor returns the state for a new object, with the conversions of the object that it is about to replace if
// that has the same body.
func (m *memory) transcodedFor(key cacheKey, o *object) *transcoded {
	if !o.Transcodable() || len(o.body) == 0 || len(o.body) > maxTranscoded { // also if the body is in a file
		return nil
	}
	if e, ok := m.entries.GetEntryQuietly(key); ok {
		for _, old := range e.Value.objects {
			if old.transcoded != nil && old.variant == o.variant && old.Coding() == o.Coding() &&
				bytes.Equal(old.body, o.body) {
				return &transcoded{bodies: old.transcoded.bodies}
			}
		}
	}
	return &transcoded{bodies: new(codings)}
}

// weight returns the memory that o and its conversions occupy, in bytes. Unlike size, it can grow.
func (o *object) weight() int {
	weight := o.size()
	if o.transcoded != nil {
		for c := range o.transcoded.bodies {
			if body := o.transcoded.bodies[c].body.Load(); body != nil && *body != nil {
				weight += cap(*body) + o.Response.Size()
			}
		}
	}
	return weight
}

// reweigh charges the current weight of a URL's objects to the cache.
func (m *memory) reweigh(key cacheKey) {
	m.entries.ComputeIfPresent(key, func(old *entry) (*entry, otter.ComputeOp) {
		next := *old
		if len(old.objects) > 1 {
			next.objects = m.limitVariants(slices.Clone(old.objects))
			next.responses = nil
			for _, o := range next.objects {
				next.responses = append(next.responses, o.Response)
			}
		}
		return &next, otter.WriteOp
	})
}

// negotiate returns o in the best available coding for a request. It returns nil if the client cannot decode the
// stored body and the node cannot convert it; the request must then be passed to the origin.
func (rp *replier) negotiate(key cacheKey, o *object, request http.Header) *object {
	best, storedOK := o.Negotiate(request, o.length())
	if best != o.Coding() && o.transcoded != nil {
		if converted := rp.inCoding(key, o, best); converted != nil {
			return converted
		}
	}
	if storedOK {
		return o
	}
	if best == httpcache.Zstd && o.transcoded != nil { // decompression has its own budget
		return rp.inCoding(key, o, httpcache.Identity)
	}
	return nil
}

// inCoding returns o converted to c, or nil.
func (rp *replier) inCoding(key cacheKey, o *object, c httpcache.Coding) *object {
	slot := &o.transcoded.objects[c]
	if converted := slot.Load(); converted != nil {
		return converted
	}
	body := rp.convertOnce(key, o, c)
	if body == nil {
		return nil
	}
	slot.CompareAndSwap(nil, &object{Response: o.Transcoded(c), body: body})
	return slot.Load()
}

// convertOnce returns o's body in coding c. It returns nil if the body cannot be converted, or not now.
func (rp *replier) convertOnce(key cacheKey, o *object, c httpcache.Coding) []byte {
	once := &o.transcoded.bodies[c]
	if body := once.body.Load(); body != nil {
		return *body
	}
	once.mu.Lock()
	defer once.mu.Unlock()
	if body := once.body.Load(); body != nil {
		return *body
	}
	source := o.body
	if o.Coding() == httpcache.Gzip && c != httpcache.Identity {
		source = rp.convertOnce(key, o, httpcache.Identity)
		if source == nil {
			return nil
		}
	}
	body, attempted := rp.codecs.convert(source, c, rp.opts.Now())
	if attempted {
		once.body.Store(&body)
		rp.memory.reweigh(key)
	}
	return body
}

// Only complete bodies are converted, so a miss waits for the end of the body. After these times it gives up and
// streams the body as the origin sends it.
const (
	// streamWait applies if the length is unknown. The origin may be flushing parts that the client should see early.
	streamWait = 200 * time.Millisecond
	// wholeWait applies if the length is known, or if the client cannot decode the origin's coding.
	wholeWait = time.Second
)

// awaitTranscoded returns the complete response if m is better served in another coding than the one that is arriving.
// It returns nil if the caller should stream the body, and sets m.undecodable if the client could not use that.
func awaitTranscoded(ctx context.Context, m *miss, f *flight, r *streamingResponse) *object {
	length := r.original.ContentLength
	best, storedOK := r.stored.Negotiate(m.client.Header, length)
	if best != r.stored.Coding() && length <= maxTranscoded && (len(r.trailer) == 0 || !storedOK) {
		timeout := wholeWait
		if length < 0 && storedOK {
			timeout = streamWait
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if r.body.arrives(ctx, maxTranscoded) && wait(ctx, f.done) == nil && f.kept != nil {
			return f.kept
		}
	}
	m.undecodable = !storedOK
	return nil
}

// setCodingFields adjusts the header of a response that is streamed in the origin's coding to match that of a hit.
func (r *streamingResponse) setCodingFields(header http.Header) {
	if r.stored.Transcodable() {
		header["Vary"] = r.stored.ClientVary()
	}
	if r.stored.Coding() != httpcache.Identity {
		header.Set("Accept-Ranges", "none")
	}
}

// addWithheld adds the fields that the origin sent only for the initiating request, such as Set-Cookie.
func (r *streamingResponse) addWithheld(header http.Header) {
	for name, values := range r.original.Header {
		if r.stored.Header[name] == nil {
			header[name] = values
		}
	}
}
