package caching

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/module/proxy/internal/filecache"
	"klatch/module/proxy/internal/httpcache"
)

// A body larger than Options.MaxObject is written to a file of the disk tier as it arrives, and is always served from
// there. Its object is an ordinary one otherwise: it is kept in memory, purged and revalidated like any other, and the
// disk tier stores its header in a record that refers to the file. Files that are no longer used are left to eviction.
const (
	// largeShare limits a body to 1/largeShare of the disk tier.
	largeShare = 4
	// allowanceShare limits the allowance to 1/allowanceShare of the disk tier.
	allowanceShare = 2
	// allowanceTime is how long an empty allowance takes to refill by itself.
	allowanceTime = time.Hour
	// downloadRate is the average number of bytes per second at which a download stays open to new requests for longer
	// than Options.Timeout.
	downloadRate = 64 << 10
)

// allowance is a token bucket that limits the bytes of large bodies that are downloaded but not sent to any client. A
// download takes its length in advance, and gets it back as clients read its file. Without it, requests for one byte of
// many URLs would keep the node downloading, and would evict everything else.
type allowance struct {
	capacity int64

	mu       sync.Mutex // guards the fields below
	used     int64
	refilled time.Time
}

// take removes n bytes from the allowance. It returns nil if there are not that many.
func (a *allowance) take(n int64, now time.Time) *charge {
	a.mu.Lock()
	defer a.mu.Unlock()
	elapsed := min(max(now.Sub(a.refilled), 0), allowanceTime)
	a.used = max(a.used-int64(float64(a.capacity)*float64(elapsed)/float64(allowanceTime)), 0)
	a.refilled = now
	if a.used+n > a.capacity {
		return nil
	}
	a.used += n
	c := &charge{from: a}
	c.left.Store(n)
	return c
}

// charge is what one download has taken from the allowance.
type charge struct {
	from *allowance
	left atomic.Int64 // bytes not yet refunded, if positive
}

// refund returns up to n bytes of the charge. c may be nil.
func (c *charge) refund(n int64) {
	if c == nil || c.left.Load() <= 0 {
		return
	}
	n = max(min(n, c.left.Add(-n)+n), 0)
	c.from.mu.Lock()
	defer c.from.mu.Unlock()
	c.from.used = max(c.from.used-n, 0)
}

// length returns the length of o's body in bytes.
func (o *object) length() int64 {
	if o.file != nil {
		return o.file.Size()
	}
	return int64(len(o.body))
}

// hasBody reports whether o's body can be read, which is not the case if its file was evicted or found to be corrupt.
func (o *object) hasBody() bool { return o.file == nil || o.file.Touch() }

// receivedLarge returns the result for a response that is too large for memory but can be stored on disk, or else nil.
func (fe *fetcher) receivedLarge(
	m *miss, f *flight, response *http.Response, stored *httpcache.Response,
) *wholeResponse {
	d, size := fe.cache.disk, response.ContentLength
	if d == nil || size <= int64(fe.opts.MaxObject) || size > fe.opts.Disk.MaxBytes/largeShare ||
		stored == nil || stored.Status != http.StatusOK || !belongsOnDisk(stored) {
		return nil
	}
	charge := d.allowance.take(size, fe.opts.Now())
	if charge == nil {
		d.dropped.Add(1)
		return nil
	}
	file, err := d.files.Create(size)
	if err != nil {
		charge.refund(size)
		fe.cache.disk.largeFailed(err)
		return nil
	}
	fe.watchCacheable(m, f, response, true)
	o := fe.cache.newObject(m.key, stored, nil, f.epoch)
	o.file, o.charge = file, charge
	old := m.stored
	if !fe.cache.reusable(o) {
		// No request can join this download. Forward their ranges meanwhile, or each seek would start another one, as
		// would a revalidation of the old response.
		fe.cache.memory.markNotShared(m.key, httpcache.Anonymous, fe.opts.Now().Add(notSharedTime))
		fe.cache.memory.drop(m.key, old)
	}
	return &wholeResponse{object: o, cookies: response.Header["Set-Cookie"], receive: func() {
		defer response.Body.Close()
		received, err := file.Fill(response.Body, func(err error) {
			switch {
			case errors.Is(err, filecache.ErrWrite):
				fe.cache.disk.largeFailed(err)
				fe.cache.markNotShared(m) // so that clients can resume from the origin
			case err == nil && old != nil && fe.cache.isFresh(old, nil):
				fe.replace(m.key, old, o)
			case err == nil:
				fe.cache.keep(m.key, o)
			}
			fe.flights.close(f)
		})
		charge.refund(size - received)
		if err == nil {
			d.offer(m.key, o)
		}
	}}
}

// download returns the object whose file f is writing, or nil. f may be nil.
func (f *flight) download() *object {
	if f == nil {
		return nil
	}
	select {
	case <-f.Done():
		if r, ok := f.result.(*wholeResponse); ok && r.receive != nil {
			return r.object
		}
	default:
	}
	return nil
}

// isDownloading reports whether f is writing a file at downloadRate or more. f may be nil.
func (f *flight) isDownloading(now time.Time) bool {
	o := f.download()
	return o != nil && float64(o.file.Received()) >= downloadRate*now.Sub(f.Began()).Seconds()
}

// largeFailed records a failure to write a large body.
func (d *diskTier) largeFailed(err error) {
	d.dropped.Add(1)
	d.logger.Warn("disk cache write failed; a large response is not cached", zap.Error(err))
}

// fileBody is a response body that is read from a file.
type fileBody struct {
	io.Reader
	io.Closer
	charge *charge
}

// bodyFromFile returns the given pieces of o's file. Reads block while it is being written, until ctx is done.
func bodyFromFile(ctx context.Context, o *object, pieces []httpcache.Piece) io.ReadCloser {
	reader := o.file.NewReader(ctx)
	return &fileBody{joinPieces(pieces, reader.Section), reader, o.charge}
}

// Read implements io.Reader.
func (b *fileBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	b.charge.refund(int64(n))
	return n, err
}
