package caching

import (
	"bytes"
	"compress/gzip"
	"context"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/rules"
)

// A response is stored as the origin sent it. If that is plain text, it is compressed when a client first accepts gzip.
// The result belongs to the object, so it is purged and evicted with it, and is never sent to the disk or to peers.

const (
	// gzipLevel is about twice as fast as the default, and its output is a few percent larger.
	gzipLevel = 4
	// gzipRate is how many bytes are compressed per second and CPU core, which takes about a tenth of its time. The
	// work needs a bound, because a visitor can cause a miss with every request.
	gzipRate = 4 << 20
	// gzipOverhead is the cost of resetting a gzip.Writer, expressed in bytes of input.
	gzipOverhead = 4 << 10
	// gzipWait is how long a miss waits for the end of the body. A slower body is streamed as the origin sends it.
	gzipWait = 200 * time.Millisecond
)

// gzipBody is the compressed form of a body. Objects with the same body share it, so that it survives revalidation.
type gzipBody struct {
	mu    sync.Mutex             // held during the compression, so that it happens once
	bytes atomic.Pointer[[]byte] // nil before the compression; points to nil if that saves too little
}

// size returns the length of the compressed body, or 0 if there is none. g may be nil.
func (g *gzipBody) size() int {
	if g == nil || g.bytes.Load() == nil {
		return 0
	}
	return len(*g.bytes.Load())
}

// compressor compresses the bodies of objects within a budget of CPU time. It is safe for concurrent use.
type compressor struct {
	memory  *memory // is charged for the results
	budget  *rate.Limiter
	writers sync.Pool // of *gzip.Writer
}

func newCompressor(memory *memory) *compressor {
	perSecond := rate.Limit(gzipRate * runtime.GOMAXPROCS(0))
	c := &compressor{memory: memory, budget: rate.NewLimiter(perSecond, 2*httpcache.MaxGzip)}
	c.writers.New = func() any {
		w, _ := gzip.NewWriterLevel(nil, gzipLevel) // fails only for an invalid level
		return w
	}
	return c
}

// wantsGzip reports whether a request gets a compressible response compressed. A response that is stored under the
// value of a cookie may be for one user, and its compressed size could reveal that user's secrets (BREACH).
func wantsGzip(request http.Header, effect *rules.Effect) bool {
	return httpcache.WantsGzip(request) && !effect.KeysByCookie(request)
}

// negotiate returns o, or its compressed form if the request is better served by that. The latter is good only for
// Reply and for its body.
func (c *compressor) negotiate(key cacheKey, o *object, request http.Header, effect *rules.Effect) *object {
	if o.gzipBody == nil || !wantsGzip(request, effect) {
		return o
	}
	if known := o.gzipped.Load(); known != nil {
		return known
	}
	body := c.compressOnce(key, o)
	if body == nil {
		return o
	}
	o.gzipped.CompareAndSwap(nil, &object{Response: o.Gzipped(), body: body})
	return o.gzipped.Load()
}

// compressOnce returns o's compressed body. It returns nil if that saves too little, or if the budget is exhausted, in
// which case a later call tries again.
func (c *compressor) compressOnce(key cacheKey, o *object) []byte {
	o.gzipBody.mu.Lock()
	defer o.gzipBody.mu.Unlock()
	if known := o.gzipBody.bytes.Load(); known != nil {
		return *known
	}
	if !c.budget.AllowN(time.Now(), len(o.body)+gzipOverhead) {
		return nil
	}
	body := c.compress(o.body)
	o.gzipBody.bytes.Store(&body)
	c.memory.reweigh(key)
	return body
}

// compress returns plain in the gzip format, or nil if that saves less than a sixteenth.
func (c *compressor) compress(plain []byte) []byte {
	w := c.writers.Get().(*gzip.Writer)
	defer c.writers.Put(w)
	var out bytes.Buffer
	w.Reset(&out)
	_, _ = w.Write(plain) // writing to a buffer cannot fail
	_ = w.Close()
	if out.Len() > len(plain)-len(plain)/16 {
		return nil
	}
	return bytes.Clone(out.Bytes()) // without spare capacity
}

// awaitCompressible returns the complete response if m wants it compressed and it arrives within gzipWait.
func awaitCompressible(ctx context.Context, m *miss, f *flight, r *streamingResponse) *object {
	if !r.stored.Compressible(r.original.ContentLength) || len(r.trailer) > 0 || !wantsGzip(m.client.Header, m.effect) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gzipWait)
	defer cancel()
	return r.complete(ctx, f, httpcache.MaxGzip)
}
