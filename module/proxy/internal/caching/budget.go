package caching

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"weak"

	"klatch/internal/budget"
)

// The proxy's accounts in Options.Buffers. A body stays in memory while a client reads it, even after eviction, so
// without a bound a few thousand slow clients could exhaust memory. The accounts are separate, so that such clients
// cannot stop responses from being cached, nor use up a tenant's share of the other listeners.
const (
	receivingAccount = "proxy receiving"
	sendingAccount   = "proxy sending"
)

// pins counts the active readers of an object's body.
type pins struct {
	mu    sync.Mutex // guards the fields below
	count int
	held  budget.Reservation
}

// pin keeps o's body in memory while a client reads it. It returns false if the budget is exhausted.
func (o *object) pin(buffers *budget.Budget) bool {
	if len(o.body) <= budget.Small {
		return true
	}
	o.pins.mu.Lock()
	defer o.pins.mu.Unlock()
	o.pins.held.Budget, o.pins.held.Account = buffers, sendingAccount
	if !o.pins.held.Grow(len(o.body)) {
		return false
	}
	o.pins.count++
	return true
}

// unpin releases one pin.
func (o *object) unpin() {
	if len(o.body) <= budget.Small {
		return
	}
	o.pins.mu.Lock()
	defer o.pins.mu.Unlock()
	o.pins.count--
	if o.pins.count == 0 {
		o.pins.held.Release()
	}
}

// reader returns a reader for a range of o's body and a function to call when done. If the budget is exhausted, unpin
// is nil and the reader fails with errEvicted if o is evicted mid-read.
func (o *object) reader(buffers *budget.Budget, offset, length int64) (reader io.Reader, unpin func()) {
	if o.pin(buffers) {
		return bytes.NewReader(o.body[offset : offset+length]), sync.OnceFunc(o.unpin)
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
