package record

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

const (
	// sweepInterval is the shortest time between two sweeps. A sweep rereads the entries in use after a staleness
	// barrier, so that requests do not have to.
	sweepInterval = 5 * time.Second
	// sweepPoll is the delay of the sweep that follows a staleness barrier.
	sweepPoll = 250 * time.Millisecond
	// maxSweepKeys limits the records that are read after a barrier.
	maxSweepKeys = 1 << 16
	// maxRevalidatedBytes is the size of the largest entry that is read ahead of its use.
	maxRevalidatedBytes = 64 << 10
	// maxOversizedBytes stops a Prefetch once it has read this many bytes of records over maxRevalidatedBytes. They
	// cannot be skipped, because a record's size is unknown until it is read.
	maxOversizedBytes = 4 << 20
	// slowBatch is the latency at which the store counts as overloaded.
	slowBatch = 250 * time.Millisecond
)

var (
	errSlowBatch = fmt.Errorf("%w: %w", store.ErrUnavailable, store.ErrOverloaded)
	errTooMuch   = errors.New("records too large to prefetch")
)

// volume counts the bytes that one pass of revalidation has read.
type volume struct{ total, oversized uint64 }

// Start starts the background tasks and, if Replicate is set, the reports to peers. Close stops them.
func (e *Engine) Start(peers cluster.Peers) {
	e.reads.Go(e.watch)
	e.reads.Go(e.sweepUntilClosed)
	if e.Replicate != nil {
		e.reads.Go(func() { e.keepAccounts(peers) })
	}
}

// sweepUntilClosed reads the entries in use again after each staleness barrier.
func (e *Engine) sweepUntilClosed() {
	var handled *time.Time // the last barrier that a sweep has covered
	var swept time.Time
	for clock.AwaitTick(e.life, sweepPoll) == nil {
		now := e.Now()
		barrier := e.barrier.Load()
		if barrier == handled || clock.Elapsed(swept, now) < sweepInterval {
			continue
		}
		if !e.InSync(now) || !e.afterBarrier(now) || e.barrierBefore(e.repeatUntil.Load()) {
			continue // the results would not be served, or not for long
		}
		handled = barrier
		swept = now
		keys := e.collect(maxSweepKeys, func(s *slot) bool {
			return s.has(used|ahead) && s.entry.Age(now) < e.MaxAge && !s.entry.revision().began.After(*barrier)
		})
		_ = e.Prefetch(e.life, keys) // after an error, requests fill the cache
	}
}

// collect returns the keys of up to limit entries. The partitions take turns, so that a large one cannot crowd out the
// others. It neither blocks readers nor affects eviction.
func (e *Engine) collect(limit int, wanted func(*slot) bool) (keys []proto.Key) {
	var queues [][]proto.Key
	for _, p := range e.memory.partitions() {
		var queue []proto.Key
		for key, s := range p.All() {
			if s.size > maxRevalidatedBytes || !wanted(s) {
				continue
			}
			queue = append(queue, key)
			if len(queue) >= limit {
				break
			}
		}
		queues = append(queues, queue)
	}
	for i := 0; len(queues) > 0 && len(keys) < limit; i++ {
		queues = slices.DeleteFunc(queues, func(queue []proto.Key) bool { return len(queue) <= i })
		for _, queue := range queues {
			keys = append(keys, queue[i])
		}
	}
	return keys[:min(len(keys), limit)]
}

// Hottest returns up to 65,536 keys that are in use here or were replicated recently, for a new node to
// [Engine.Prefetch]. That node could not use the entries themselves, which predate its staleness barrier.
func (e *Engine) Hottest() []proto.Key {
	now := e.Now()
	return e.collect(maxSweepKeys, func(s *slot) bool { return s.entry.Age(now) < e.MaxAge && s.has(used|ahead) })
}

// Prefetch reads records into the cache, in batches and at a pace that leaves the store to requests. It skips keys with
// a fresh entry or of an unknown kind, and stops with an error if the store fails or is slow.
//
// The keys need not be trusted. Prefetch discards records over 64 KiB, and stops with an error after the batch in which
// those exceed 4 MiB, or all records exceed [Options.MaxBytes].
func (e *Engine) Prefetch(ctx context.Context, keys []proto.Key) error {
	ctx = store.WithoutSnapshot(monitor.WithLane(ctx, monitor.BackgroundLane))
	var read volume
	byKind := map[proto.Kind][]proto.Key{}
	for _, key := range keys {
		byKind[key.Kind] = append(byKind[key.Kind], key)
	}
	for kind, keys := range byKind {
		t, ok := e.table(kind)
		if !ok {
			continue
		}
		for batch := range slices.Chunk(keys, store.PortableChanges) {
			began := e.Now()
			err := t.revalidate(ctx, e.withoutFresh(batch, began), &read)
			took := e.Now().Sub(began)
			if err == nil && took > slowBatch {
				err = errSlowBatch
			} else if err == nil && (read.total > e.MaxBytes || read.oversized > maxOversizedBytes) {
				err = errTooMuch
			}
			if err != nil || clock.Sleep(ctx, took) != nil {
				return errors.Join(err, context.Cause(ctx))
			}
		}
	}
	return nil
}

// withoutFresh returns the distinct keys that no request or peer has revalidated in the meantime.
func (e *Engine) withoutFresh(keys []proto.Key, now time.Time) (stale []proto.Key) {
	for _, key := range keys {
		s, ok := e.memory.inspect(key)
		fresh := ok && s.entry.Age(now) < e.MaxAge && e.afterBarrier(s.entry.revision().began)
		if !fresh && !slices.Contains(stale, key) {
			stale = append(stale, key)
		}
	}
	return stale
}

// revalidate fills the cache with one batch of records, and adds their sizes to read. It leaves oversized and corrupt
// ones to the next request.
func (t *Table[V]) revalidate(ctx context.Context, keys []proto.Key, read *volume) error {
	if len(keys) == 0 {
		return nil
	}
	fills, finish := t.beginFills(keys)
	defer finish()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	records, err := t.engine.Store.GetMany(ctx, keys)
	if err != nil {
		return err
	}
	t.engine.stats.revalidated.Add(uint64(len(keys)))
	for i, record := range records {
		key, f := keys[i], fills[i]
		read.total += uint64(len(record.Value))
		switch {
		case len(record.Value) > maxRevalidatedBytes:
			read.oversized += uint64(len(record.Value))
		case record.CAS == store.Absent && t.kind.Missing == nil:
			t.drop(key)
		case record.CAS == store.Absent:
			f.entry = &Entry[V]{Value: t.kind.Missing(), CAS: store.Absent, began: f.Began()}
		case record.Value != nil:
			f.entry = t.renewed(key, record, f.Began())
		}
		if f.entry != nil {
			t.expectUse(key, f.entry)
		}
	}
	return nil
}

// renewed returns the entry for a revalidated record, or nil if the record is corrupt, or oversized once decoded.
func (t *Table[V]) renewed(key proto.Key, record store.Record, began time.Time) *Entry[V] {
	value, err := t.tryDecode(key, record.Value)
	if err != nil || value.Size() > maxRevalidatedBytes {
		return nil
	}
	entry := &Entry[V]{Value: value, CAS: record.CAS, began: began}
	t.engine.Clock.Observe(entry.revision().version)
	old, _ := t.engine.memory.inspect(key)
	if value, same := sameRevision[V](old, entry.revision()); same {
		entry.Value = value
	}
	return entry
}

// expectUse decides whether an entry that was read in the background is read again after the next barrier.
func (t *Table[V]) expectUse(key proto.Key, entry *Entry[V]) {
	old, ok := t.engine.memory.inspect(key)
	if !ok {
		entry.set(ahead)
	} else if old.has(ahead) && !old.has(used|spared) {
		entry.set(ahead | spared)
	}
}
