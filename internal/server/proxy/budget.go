package proxy

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"weak"
)

// budget bounds the memory held by bodies. The proxy has one for bodies being received and one for bodies being sent. A
// body stays in memory while a client reads it, even after eviction, so without a bound a few thousand slow clients
// could exhaust memory.
type budget struct{ free atomic.Int64 }

// reserve takes n bytes from the budget and returns n, or returns 0 if not enough is left.
func (b *budget) reserve(n int64) int64 {
	if b.free.Add(-n) >= 0 {
		return n
	}
	b.free.Add(n)
	return 0
}

// release returns n bytes to the budget.
func (b *budget) release(n int64) { b.free.Add(n) }

// maxUncounted is the largest body, in bytes, exempt from budgets. Such a body costs no more than the client's
// connection buffers.
const maxUncounted = 64 << 10

// pins counts the active readers of an object's body.
type pins struct {
	mu    sync.Mutex // guards count
	count int
}

// pin keeps o's body in memory while a client reads it. It returns false if the budget is exhausted.
func (b *budget) pin(o *object) bool {
	if len(o.body) <= maxUncounted {
		return true
	}
	o.pins.mu.Lock()
	defer o.pins.mu.Unlock()
	if o.pins.count == 0 && b.reserve(int64(len(o.body))) == 0 {
		return false
	}
	o.pins.count++
	return true
}

// unpin releases one pin.
func (b *budget) unpin(o *object) {
	if len(o.body) <= maxUncounted {
		return
	}
	o.pins.mu.Lock()
	defer o.pins.mu.Unlock()
	if o.pins.count--; o.pins.count == 0 {
		b.release(int64(len(o.body)))
	}
}

// reader returns a reader for a range of o's body and a function to call when done. If the budget is exhausted, unpin
// is nil and the reader fails with errEvicted if o is evicted mid-read.
func (b *budget) reader(o *object, offset, length int64) (reader io.Reader, unpin func()) {
	if b.pin(o) {
		return bytes.NewReader(o.body[offset : offset+length]), sync.OnceFunc(func() { b.unpin(o) })
	}
	return &unpinnedReader{weak.Make(o), offset, offset + length}, nil
}

// unpinnedReader reads an object's body through a weak reference.
type unpinnedReader struct {
	object  weak.Pointer[object]
	at, end int64
}

// Read implements io.Reader.
func (r *unpinnedReader) Read(p []byte) (int, error) {
	if r.at == r.end {
		return 0, io.EOF
	}
	o := r.object.Value()
	if o == nil {
		return 0, errEvicted
	}
	n := copy(p, o.body[r.at:r.end])
	r.at += int64(n)
	return n, nil
}

// errEvicted is returned when a body is evicted while a slow client is still reading it.
var errEvicted = errors.New("the response was evicted, and there was no memory to keep it for this client")

// pinnedBody is a body whose parts stay in memory until Close.
type pinnedBody struct {
	io.Reader
	unpin []func()
}

// WriteTo implements io.WriterTo so that io.Copy needs no intermediate buffer.
func (b *pinnedBody) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, b.Reader) }

// Close implements io.Closer.
func (b *pinnedBody) Close() error {
	for _, unpin := range b.unpin {
		unpin()
	}
	return nil
}
