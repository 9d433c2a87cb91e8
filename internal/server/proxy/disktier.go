package proxy

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/server/proxy/filecache"
	"klatch/proto"
)

// diskTier stores objects on this node's own disk. The node can read them after a restart, or after they were evicted from
// memory. It writes in the background. If an object is not written, the only cost is another fetch.
//
// Only objects with at least one hit are written. Otherwise a client could fill the disk by requesting many URLs once.
//
// A response with Vary needs two files. The first has the response, and its key includes the variant. The second is a marker:
// it has only the Vary field, and its key is the URL without a variant. After a restart, the node reads the marker first, to
// find out which variant a request needs.
type diskTier struct {
	files *filecache.Cache
	// storeID returns the id of the store that has the purge epochs. The id is part of each file's key. So if the node gets
	// another store, it does not use the old objects: the new store does not know their purges.
	storeID func(context.Context) (string, error)
	id      atomic.Pointer[string] // the result of storeID; nil until storeID has succeeded

	queue    chan queuedObject
	queued   atomic.Int64 // bytes in the queue
	maxBytes int64        // the limit for queued

	written, dropped atomic.Uint64 // numbers of objects
}

type queuedObject struct {
	key cacheKey
	o   *object
}

const (
	// maxQueued is the largest number of objects in the queue. Together they may take 1/queueShare of the memory for objects.
	// If the queue is full, new objects are not written.
	maxQueued  = 1024
	queueShare = 8
	// minKeep limits the writes to the disk. An object that the cache can keep for less than minKeep is not written.
	minKeep = 5 * time.Second
	// trimInterval is how often the tier checks whether the disk is nearly full.
	trimInterval = 10 * time.Second
	// identifyTime is the timeout of one call of storeID.
	identifyTime = 500 * time.Millisecond
)

// newDiskTier opens the files. The caller must call run, and close the files after run has returned.
func newDiskTier(opts Options) (*diskTier, error) {
	files, err := filecache.Open(opts.Disk)
	if err != nil {
		return nil, err
	}
	return &diskTier{
		files: files, storeID: opts.StoreID, queue: make(chan queuedObject, maxQueued), maxBytes: int64(opts.MaxBytes / queueShare),
	}, nil
}

// run writes the objects in the queue until ctx ends.
func (d *diskTier) run(ctx context.Context, logger *zap.Logger) {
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
			if (err != nil) != failing {
				if failing = err != nil; failing {
					logger.Warn("cannot write responses to the disk; they stay in memory", zap.Error(err))
				} else {
					logger.Info("responses are written to the disk again")
				}
			}
		case <-trim.C:
			d.files.Trim()
		case <-ctx.Done():
			return
		}
	}
}

func (q queuedObject) size() int64 { return int64(q.o.size()) }

// offer queues an object for writing after a hit. It skips objects that are not worth writing. If the queue is full, it drops
// the object.
func (d *diskTier) offer(key cacheKey, o *object) {
	if o.offered.Load() || o.offered.Swap(true) || o.VariesByCredentials() || o.KeepFor() < minKeep {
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
	defer func() {
		if one.o.outdated.Load() {
			d.files.Remove(diskKey(id, one.key, one.o.variant))
		}
	}()
	if err := d.files.Put(diskKey(id, one.key, one.o.variant), one.o.record(one.key.url).Encode()); err != nil || one.o.variant == "" {
		return err
	}
	return d.files.Put(diskKey(id, one.key, ""), varyMarker(one.key.url, one.o.Response).Encode())
}

// remove removes the file of one variant.
func (d *diskTier) remove(ctx context.Context, key cacheKey, variant string) {
	if id, err := d.identify(ctx); err == nil { // without the id, the node does not use the file either
		d.files.Remove(diskKey(id, key, variant))
	}
}

// fetchFromDisk returns the object on disk that answers a request now, or nil.
func (p *Proxy) fetchFromDisk(ctx context.Context, m *miss, epoch uint64) *object {
	if p.disk == nil || m.stored != nil {
		return nil
	}
	record, ok := p.disk.read(ctx, m.key, "")
	if ok && record.Status == 0 { // a marker
		variant, _ := p.opts.Policy.VariantFor(m.client.Header, record.Header["Vary"])
		record, ok = p.disk.read(ctx, m.key, variant)
	}
	// If the record has a higher epoch than the store, the store was restored from a backup and has lost purges. Do not use the
	// record.
	if !ok || record.Status == 0 || record.Epoch > epoch {
		return nil
	}
	o := p.restore(m.key, record)
	if !p.answersNow(o, m.client.Header) {
		return nil
	}
	o.offered.Store(true) // it is on the disk already
	o.counts.FromDisk.Add(1)
	return o
}

// read returns the record of one variant, and false if there is none.
func (d *diskTier) read(ctx context.Context, key cacheKey, variant string) (proto.HTTPObject, bool) {
	id, err := d.identify(ctx)
	if err != nil {
		return proto.HTTPObject{}, false
	}
	value, ok := d.files.Get(diskKey(id, key, variant))
	if !ok {
		return proto.HTTPObject{}, false
	}
	record, err := proto.DecodeHTTPObject(value)
	return record, err == nil
}

// identify returns the id of the store. After an error, the next call asks the store again, because a node may start before its
// store.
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

// diskKey returns the key of a file. It quotes the parts, so that no two objects share a key.
func diskKey(storeID string, key cacheKey, variant string) string {
	return fmt.Sprintf("%q %q %q %q", storeID, key.tenant, key.url, variant)
}
