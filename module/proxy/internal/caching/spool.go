package caching

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"time"
	"weak"

	"klatch/internal/budget"
)

// spool buffers a response body as it arrives. It has one writer and any number of readers, each reading from the start
// at its own pace.
//
// A spool holds at most limit bytes. A longer body is not cached; the spool then discards bytes that every reader has
// consumed, and the slowest reader applies backpressure to the writer. A reader that stalls for too long is
// disconnected so that the others can continue.
type spool struct {
	limit   int
	abandon func() // cancels the fetch
	buffers *budget.Budget
	held    budget.Reservation // covers buf; owned by the writer
	length  int                // of the body, or -1 if unknown; owned by the writer

	mu      sync.Mutex           // guards all fields below
	base    int                  // bytes dropped from the front
	buf     []byte               // the body from base on; nil once stored
	kept    weak.Pointer[object] // the stored response, once complete
	readers map[*spoolReader]bool
	over    bool          // the body exceeds limit
	err     error         // io.EOF once complete, or the read error
	moved   chan struct{} // closed at the next state change; nil if nobody waits for that
	orphan  *time.Timer   // cancels the fetch after orphanTime without readers
}

// orphanTime is how long a fetch continues without readers. A body that completes in that time is still cached.
const orphanTime = 30 * time.Second

// stallTime is how long a reader may block the others while it reads half of a full spool.
const stallTime = 30 * time.Second

// readTime is how long a complete body is kept alive for its readers when the budget is exhausted. Otherwise it
// could be evicted before even a fast client has read it.
const readTime = 5 * time.Second

var (
	errUnread        = errors.New("the response is too long to be stored, and no client reads it")
	errReaderRemoved = errors.New("the client has stopped reading the response, and others were waiting")
)

func newSpool(limit int, abandon func(), buffers *budget.Budget) *spool {
	return &spool{
		limit: limit, abandon: abandon, buffers: buffers,
		held:    budget.Reservation{Budget: buffers, Account: receivingAccount},
		readers: map[*spoolReader]bool{},
	}
}

// wake notifies the writer and all readers of a change. The caller must hold s.mu.
func (s *spool) wake() {
	if s.moved != nil {
		close(s.moved)
		s.moved = nil
	}
}

// await blocks until the next change, or until ctx is done. The caller must hold s.mu, which is released meanwhile.
func (s *spool) await(ctx context.Context) error {
	if s.moved == nil {
		s.moved = make(chan struct{})
	}
	moved := s.moved
	s.mu.Unlock()
	defer s.mu.Lock()
	return wait(ctx, moved)
}

const (
	// firstBuffer caps the initial buffer allocation.
	firstBuffer = 64 << 10
	// minSpool is the capacity guaranteed to a spool even when the budget is exhausted.
	minSpool = 128 << 10
)

// fill reads body to EOF. If it fits, fill calls keep before releasing the last chunk to the readers, so that a client
// that has the full body gets a hit on its next request.
func (s *spool) fill(body io.Reader, length int64, keep func(whole []byte) *object) {
	defer s.held.Release()
	s.length = int(length)
	size := min(length, firstBuffer)
	if length < 0 {
		size = 4 << 10
	}
	s.mu.Lock()
	s.buf = make([]byte, 0, size)
	s.mu.Unlock()
	spare := copyBuffers.Get()
	defer copyBuffers.Put(spare)
	for received := int64(0); ; {
		// Read in place if there is room. Only the writer changes s.buf, and readers see nothing beyond its length.
		part := s.buf[len(s.buf):cap(s.buf)]
		if len(part) == 0 || s.over {
			part = spare
		}
		n, err := body.Read(part)
		received += int64(n)
		if received == length && err == nil {
			_, err = body.Read(make([]byte, 1)) // returns io.EOF immediately
		}
		if err == io.EOF && s.writeLast(part[:n], keep) {
			return
		}
		if n > 0 {
			if unread := s.write(part[:n]); unread != nil {
				err = unread
			}
		}
		if err != nil {
			s.finish(err)
			return
		}
	}
}

// grow makes room for n more bytes, if that is within the limit. If the budget is exhausted, it lowers the limit
// instead. A body of known length gets its final buffer at once: growing it by append would allocate five times its
// size. The caller must hold s.mu.
func (s *spool) grow(n int) {
	need := len(s.buf) + n
	if need <= cap(s.buf) || need > s.limit {
		return
	}
	size := min(max(need, s.length), s.limit)
	if need > s.length {
		size = min(max(need, 2*cap(s.buf)), s.limit)
	}
	if size > minSpool && !s.held.Grow(size) {
		s.limit = min(s.limit, max(cap(s.buf), minSpool))
		return
	}
	s.buf = append(make([]byte, 0, size), s.buf...)
}

// writeLast appends the final chunk and stores the body. If the body is too large, it does nothing and returns false.
func (s *spool) writeLast(part []byte, keep func(whole []byte) *object) bool {
	s.mu.Lock()
	s.grow(len(part))
	fits := !s.over && len(s.buf)+len(part) <= s.limit
	whole := s.buf
	s.mu.Unlock()
	if !fits {
		return false
	}
	whole = append(whole, part...) // invisible to readers: len(s.buf) is unchanged
	if cap(whole)-len(whole) > len(whole)/8 {
		whole = slices.Clone(whole)
	}
	o := keep(whole)
	s.mu.Lock()
	defer s.mu.Unlock()
	pinned := true
	for r := range s.readers {
		r.continueFrom(o)
		pinned = pinned && r.unpin != nil
	}
	if !pinned {
		held := s.held
		s.held = budget.Reservation{} // released by the timer
		time.AfterFunc(readTime, func() {
			runtime.KeepAlive(o)
			held.Release()
		})
	}
	s.kept = weak.Make(o)
	s.buf = nil
	s.finishLocked(io.EOF)
	return true
}

// write appends a chunk, blocking until the readers have made room.
func (s *spool) write(part []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.grow(len(part))
	for len(s.buf)+len(part) > s.limit {
		if !s.over {
			s.over = true
			s.wake()
		}
		if len(s.readers) == 0 {
			return errUnread
		}
		if s.dropRead() || s.awaitReaders() {
			break
		}
	}
	s.buf = append(s.buf, part...)
	s.wake()
	return nil
}

// awaitReaders blocks until dropRead has made room, and reports whether it has. After stallTime it removes the readers
// that are blocking the others, even if they are still advancing. The caller must hold s.mu.
func (s *spool) awaitReaders() bool {
	ctx, cancel := context.WithTimeout(context.Background(), stallTime)
	defer cancel()
	for s.await(ctx) == nil && len(s.readers) > 0 {
		if s.dropRead() {
			return true
		}
	}
	var slow []*spoolReader
	for r := range s.readers {
		if r.at < s.base+len(s.buf) {
			slow = append(slow, r)
		}
	}
	if len(slow) == len(s.readers) {
		return false // all readers are slow, so none is blocking another
	}
	for _, r := range slow {
		delete(s.readers, r)
	}
	return false
}

// dropRead discards the bytes consumed by all readers and reports whether it did. To amortize copying, it does so only
// if that is at least half the limit or the entire buffer. The caller must hold s.mu.
func (s *spool) dropRead() bool {
	read := len(s.buf)
	for r := range s.readers {
		read = min(read, r.at-s.base)
	}
	if read < s.limit/2 && read < len(s.buf) {
		return false
	}
	s.buf = s.buf[:copy(s.buf, s.buf[read:])]
	s.base += read
	return true
}

// finish ends the body with err, which is io.EOF on success.
func (s *spool) finish(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finishLocked(err)
}

// finishLocked is like finish but requires s.mu to be held.
func (s *spool) finishLocked(err error) {
	s.err = err
	if s.orphan != nil {
		s.orphan.Stop()
	}
	s.wake()
}

// reader returns a reader positioned at the start of the body, or false if the start has been discarded. The reader is
// closed when ctx is done.
func (s *spool) reader(ctx context.Context) (*spoolReader, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		return nil, false
	}
	if s.orphan != nil {
		s.orphan.Stop()
	}
	r := &spoolReader{spool: s, ctx: ctx}
	if s.err == io.EOF {
		o := s.kept.Value()
		if o == nil {
			return nil, false
		}
		r.continueFrom(o)
	}
	r.unwatch = context.AfterFunc(ctx, func() { _ = r.Close() }) // never fails
	s.readers[r] = true
	return r, true
}

// spoolReader is an [io.ReadCloser] over a spool.
type spoolReader struct {
	spool *spool
	ctx   context.Context

	// Guarded by spool.mu.
	at      int       // bytes read
	rest    io.Reader // remainder of the stored body, once complete
	unpin   func()
	unwatch func() bool // stops waiting for ctx
}

// continueFrom switches r to reading from the stored response. The caller must hold spool.mu.
func (r *spoolReader) continueFrom(o *object) {
	r.rest, r.unpin = o.reader(r.spool.buffers, int64(r.at), int64(len(o.body)-r.at))
}

// Read implements io.Reader.
func (r *spoolReader) Read(p []byte) (int, error) {
	s := r.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		if !s.readers[r] {
			return 0, cmp.Or(context.Cause(r.ctx), errReaderRemoved)
		}
		if r.rest != nil {
			return r.rest.Read(p)
		}
		if unread := s.buf[r.at-s.base:]; len(unread) > 0 {
			n := copy(p, unread)
			r.at += n
			if s.over {
				s.wake() // the writer may be waiting for room
			}
			return n, nil
		}
		if s.err != nil {
			return 0, s.err
		}
		if err := s.await(r.ctx); err != nil {
			return 0, err
		}
	}
}

// Close implements io.Closer.
func (r *spoolReader) Close() error {
	s := r.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	r.unwatch()
	if s.readers[r] {
		delete(s.readers, r)
		s.wake()
		if r.unpin != nil {
			r.unpin()
		}
		if len(s.readers) == 0 && s.err == nil {
			s.orphan = time.AfterFunc(orphanTime, s.abandon)
		}
	}
	return nil
}

// trailerBody is a response body that copies the original response's trailers on Close.
type trailerBody struct {
	*spoolReader
	response, original *http.Response
}

// Close implements io.Closer.
func (t trailerBody) Close() error {
	if t.spool.isWhole() {
		t.response.Trailer = t.original.Trailer
	}
	return t.spoolReader.Close()
}

// arrives waits for the end of the body. It returns false as soon as the body exceeds limit or the spool's capacity.
func (s *spool) arrives(ctx context.Context, limit int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.over && s.err == nil && len(s.buf) <= limit {
		if s.await(ctx) != nil {
			return false
		}
	}
	return !s.over && len(s.buf) <= limit
}

// exceeds reports whether the body was larger than limit, as opposed to being dropped for lack of memory.
func (s *spool) exceeds(limit int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.over && s.limit == limit
}

// isWhole reports whether the body is complete.
func (s *spool) isWhole() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err == io.EOF
}
