package driver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/concurrency/batch"
	"klatch/proto"
	"klatch/store"
)

const (
	// MaxBatchKeys limits the keys in a batch to what etcd reads in one request. A larger read is sent alone.
	MaxBatchKeys = 2 * store.PortableChanges
	// minHold and maxHold bound how long a batch in flight holds back the next one.
	minHold = 2 * time.Millisecond
	maxHold = 50 * time.Millisecond
)

// Result is what store.Store.Get would return for one key.
type Result struct {
	store.Record
	Err error
}

// Fetch reads one snapshot of keys, which may contain duplicates. It returns a result for each, and no two of them
// share memory. It is called concurrently, and must have its own timeout.
type Fetch func(ctx context.Context, keys []proto.Key) ([]Result, error)

// Reader combines concurrent reads into batches, so that their rate does not depend on the round-trip time. A read
// never joins a batch that has been sent, and so sees every write that was acknowledged before it began.
//
// A lone read is sent at once. The next batch follows when the previous one has returned, or after half of the last
// round-trip time. About two batches are thus in flight, and one that hangs does not block the others.
//
// A Reader is safe for concurrent use.
type Reader struct {
	open  context.Context
	fetch Fetch
	queue *batch.Queue[*read]

	roundTrip atomic.Int64          // duration of the last batch
	failure   atomic.Pointer[error] // of the last batch, or nil
}

// read is one call of Get or GetMany.
type read struct {
	batch.Request
	keys    []proto.Key
	results []Result // set before Finish
}

// NewReader returns a reader. open is a context that the store's Close cancels. The caller must call Run.
func NewReader(open context.Context, fetch Fetch) *Reader {
	opts := batch.Options{Capacity: queueLength, NotApplied: store.ErrUnavailable, Ambiguous: store.ErrUnavailable}
	return &Reader{open: open, fetch: fetch, queue: batch.New[*read](opts)}
}

// Get implements store.Store.
func (r *Reader) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if err := store.CheckKey(key); err != nil {
		return store.Record{}, err
	}
	results, err := r.submit(ctx, []proto.Key{key})
	if err != nil {
		return store.Record{}, Wrap(err, "get", key)
	}
	return results[0].Record, Wrap(results[0].Err, "get", key)
}

// GetMany implements store.Store.
func (r *Reader) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	if err := store.CheckKeys(keys); err != nil || len(keys) == 0 {
		return nil, err
	}
	results, err := r.submit(ctx, slices.Clone(keys)) // the batch may outlive the call
	if err != nil {
		return nil, fmt.Errorf("get %d records: %w", len(keys), err)
	}
	records := make([]store.Record, len(keys))
	for i, result := range results {
		switch {
		case result.Err == nil:
			records[i] = result.Record
		case errors.Is(result.Err, store.ErrNotFound):
			records[i].CAS = store.Absent
		case errors.Is(result.Err, store.ErrCorrupt):
			records[i].CAS = result.CAS
		default:
			return nil, Wrap(result.Err, "get", keys[i])
		}
	}
	return records, nil
}

// submit queues a read and waits for its results.
func (r *Reader) submit(ctx context.Context, keys []proto.Key) ([]Result, error) {
	if err := Usable(ctx, r.open); err != nil {
		return nil, err
	}
	request := &read{keys: keys}
	err := r.queue.Submit(ctx, request)
	if err == nil {
		return request.results, nil
	}
	// A caller whose timeout is shorter than the driver's would otherwise never learn the cause.
	if failure := r.failure.Load(); failure != nil && errors.Is(err, batch.ErrInFlight) {
		err = fmt.Errorf("%w; the previous read failed with: %v", err, *failure)
	}
	return nil, err
}

// Run sends batches until the store is closed.
func (r *Reader) Run() {
	var batches sync.WaitGroup
	defer batches.Wait()
	defer r.queue.Close(ErrClosed)
	for {
		select {
		case <-r.queue.Ready():
		case <-r.open.Done():
			return
		}
		reads, full := r.take()
		if len(reads) == 0 { // all were withdrawn
			continue
		}
		done := make(chan struct{})
		batches.Go(func() {
			defer close(done)
			r.send(reads)
		})
		if full {
			continue
		}
		hold := time.Duration(r.roundTrip.Load()) / 2
		select {
		case <-done:
		case <-time.After(min(max(hold, minHold), maxHold)):
		}
	}
}

// take claims the reads of the next batch, and reports whether there were more.
func (r *Reader) take() (reads []*read, full bool) {
	r.queue.Gather(MaxBatchKeys)
	keys := 0
	reads = r.queue.Take(nil, func(next *read) bool {
		full = keys > 0 && keys+len(next.keys) > MaxBatchKeys
		keys += len(next.keys)
		return !full
	})
	return reads, full
}

// send fetches a batch and finishes its reads.
func (r *Reader) send(reads []*read) {
	keys := make([]proto.Key, 0, len(reads))
	for _, request := range reads {
		keys = append(keys, request.keys...)
	}
	began := time.Now()
	results, err := r.fetch(r.open, keys)
	r.roundTrip.Store(int64(time.Since(began)))
	if err != nil {
		r.failure.Store(&err)
		batch.Finish(reads, err)
		return
	}
	r.failure.Store(nil)
	for _, request := range reads {
		request.results = results[:len(request.keys)]
		results = results[len(request.keys):]
		request.Finish(nil)
	}
}
