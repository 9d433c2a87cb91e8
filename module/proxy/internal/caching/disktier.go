package caching

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/module/proxy/internal/filecache"
	"klatch/module/proxy/internal/httpcache"
)

// diskTier persists objects on the local disk so that they survive restarts and eviction from memory. Writes are
// asynchronous and best effort; a dropped write only costs another fetch.
//
// An object is written after its first hit, so that a client cannot fill the disk by requesting many URLs once.
//
// A response with Vary takes two files: the response, keyed by URL and variant, and a marker holding only the Vary
// field, keyed by URL alone. After a restart, the marker is read first to determine which variant a request selects.
type diskTier struct {
	files  *filecache.Cache
	tasks  *tasks
	logger *zap.Logger
	// storeID returns the ID of the store that holds the purge epochs. It is part of every file key, so switching
	// stores orphans the old objects, whose purges the new store does not know about.
	storeID func(context.Context) (string, error)
	id      atomic.Pointer[string] // cached result of storeID; nil until it succeeds

	queue    chan queuedObject
	queued   atomic.Int64 // bytes in the queue
	maxBytes int64        // limit on queued

	overdue atomic.Int64 // see call

	written, dropped atomic.Uint64 // object counts
}

type queuedObject struct {
	key cacheKey
	o   *object
}

const (
	// maxQueued limits the write queue, which may also hold at most 1/queueShare of the cache's memory. Objects are
	// dropped when it is full.
	maxQueued  = 1024
	queueShare = 8
	// minKeep is the minimum retention time for an object to be worth writing.
	minKeep = 5 * time.Second
	// trimInterval is the interval between free-space checks.
	trimInterval = 10 * time.Second
	// identifyTime is the timeout for storeID.
	identifyTime = 500 * time.Millisecond
)

// newDiskTier opens the file cache. The caller must call run, and close the files once it returns.
func newDiskTier(opts *Options, tasks *tasks) (*diskTier, error) {
	files, err := filecache.Open(opts.Disk, httpcache.SharingVersion)
	if err != nil {
		return nil, err
	}
	return &diskTier{
		files: files, tasks: tasks, logger: opts.Logger, storeID: opts.StoreID,
		queue:    make(chan queuedObject, maxQueued),
		maxBytes: int64(opts.MaxBytes / queueShare),
	}, nil
}

// run writes queued objects until ctx is done.
func (d *diskTier) run(ctx context.Context) {
	trim := time.NewTicker(trimInterval)
	defer trim.Stop()
	failing := false
	for {
		select {
		case one := <-d.queue:
			err := d.write(ctx, one)
			if err == nil {
				d.written.Add(1)
			} else {
				d.dropped.Add(1)
			}
			d.queued.Add(-one.size())
			if err != nil && !failing {
				d.logger.Warn("disk cache write failed; responses stay in memory only", zap.Error(err))
			} else if err == nil && failing {
				d.logger.Info("disk cache writes recovered")
			}
			failing = err != nil
		case <-trim.C:
			d.files.Trim()
		case <-ctx.Done():
			return
		}
	}
}

func (q queuedObject) size() int64 { return int64(q.o.size()) }

// belongsOnDisk reports whether r may be written to disk, and is retained for long enough to be worth it.
func belongsOnDisk(r *httpcache.Response) bool {
	return !r.VariesByCredentials() && r.KeepFor() >= minKeep
}

// offer queues an object for writing after a hit, unless it is not worth writing or the queue is full.
func (d *diskTier) offer(key cacheKey, o *object) {
	if o.offered.Load() || o.offered.Swap(true) || !belongsOnDisk(o.Response) {
		return
	}
	one := queuedObject{key, o}
	if d.queued.Add(one.size()) <= d.maxBytes {
		select {
		case d.queue <- one:
			return
		default:
		}
	}
	d.queued.Add(-one.size())
	d.dropped.Add(1)
}

func (d *diskTier) write(ctx context.Context, one queuedObject) error {
	id, err := d.identify(ctx)
	if err != nil {
		return err
	}
	file := diskKey(id, one.key, one.o.variant)
	defer func() {
		if one.o.outdated.Load() {
			d.files.Remove(file)
		}
	}()
	err = d.files.Put(file, one.o.record(one.key.url).Encode())
	if err != nil || one.o.variant == "" {
		return err
	}
	return d.files.Put(diskKey(id, one.key, ""), varyMarker(one.key.url, one.o.Response).Encode())
}

// remove deletes a variant's file.
func (d *diskTier) remove(ctx context.Context, key cacheKey, variant string) {
	if id, err := d.identify(ctx); err == nil { // without the ID the file cannot be read either
		d.files.Remove(diskKey(id, key, variant))
	}
}

// fetchFromDisk returns an object from disk that can be served for m, or nil.
func (c *cache) fetchFromDisk(ctx context.Context, m *miss, epoch uint64) *object {
	if c.disk == nil || m.stored != nil {
		return nil
	}
	o := c.disk.call(func() *object { return c.loadFromDisk(ctx, m.key, m.client.Header, epoch) })
	if !c.servable(o, m.client.Header) {
		return nil
	}
	o.offered.Store(true) // already on disk
	o.counts.FromDisk.Add(1)
	return o
}

// loadFromDisk loads the variant that request selects, or returns nil if it is missing or purged.
func (c *cache) loadFromDisk(ctx context.Context, key cacheKey, request http.Header, epoch uint64) *object {
	record, ok := c.disk.read(ctx, key, "")
	if ok && record.Status == 0 { // a marker
		variant, _ := c.opts.Policy.VariantFor(request, record.Header["Vary"])
		record, ok = c.disk.read(ctx, key, variant)
	}
	// A record epoch ahead of the store's means that the store was restored from a backup and has lost purges.
	if !ok || record.Status == 0 || record.Epoch > epoch {
		return nil
	}
	if o := c.restore(key, record); o != nil && c.alive(o) {
		return o
	}
	return nil
}

// read returns a variant's record and whether it exists.
func (d *diskTier) read(ctx context.Context, key cacheKey, variant string) (record objectRecord, ok bool) {
	id, err := d.identify(ctx)
	if err != nil {
		return record, false
	}
	value, ok := d.files.Get(diskKey(id, key, variant))
	if !ok {
		return record, false
	}
	record, err = decodeRecord(value)
	return record, err == nil
}

// identify returns the store's ID. Errors are not cached, because a node may start before its store.
func (d *diskTier) identify(ctx context.Context) (string, error) {
	if id := d.id.Load(); id != nil {
		return *id, nil
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTime)
	defer cancel()
	id, err := d.storeID(ctx)
	if err == nil {
		d.id.Store(&id)
	}
	return id, err
}

// diskKey returns an object's file key. The parts are quoted to avoid collisions.
func diskKey(storeID string, key cacheKey, variant string) string {
	return fmt.Sprintf("%q %q %q %q", storeID, key.tenant, key.url, variant)
}
