package keyspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

var (
	// errQueued ends an attempt whose work must run again in a batch.
	errQueued = errors.New("queued behind another write")
	// errPanicked is returned to the rest of a batch when one of its functions panics.
	errPanicked = fmt.Errorf("%w: another write to the same keys has failed", record.ErrOutcomeUnknown)
)

// Do runs work in a transaction and commits it atomically. If other clients write the same keys, work runs again,
// possibly on another goroutine and in one transaction with theirs. It must therefore have no other side effects, or
// reset them when it starts. If work returns an error, Do returns it without writing.
//
// Before returning, Do waits for peers to invalidate their cache entries, which gives the client read-your-writes on
// any node. If a peer does not confirm, Do waits until that peer bypasses its cache; see record.Engine.Propagate.
func (m *Manager) Do(ctx context.Context, work func(*Txn) error) error {
	caller := ctx
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	w := &request{ctx: ctx, caller: caller, work: work}
	r := runner{manager: m, ctx: ctx, batch: []*request{w}}
	outcome := errPanicked
	defer func() { r.finish(outcome) }()
	err := r.commit()
	if errors.Is(err, errQueued) {
		r.last, r.prefetcher = nil, prefetcher{} // frees their memory during the wait
		if !r.leads && !<-w.leads {
			return w.err
		}
		err = r.lead(w)
	}
	r.leave() // the next write need not wait for the peers
	if err == nil {
		r.last.collectLater()
		r.committed()
	}
	outcome = err
	return cmp.Or(w.err, err)
}

// runner holds what the attempts of one transaction share.
type runner struct {
	manager   *Manager
	ctx       context.Context
	batch     []*request // the caller's is the first
	leads     bool       // the queue of the caller's request
	endPermit func()     // set while the runner has a permit

	held          budget.Reservation // see Txn.held
	prefetcher    prefetcher         // of the latest attempt
	last          *Txn               // the latest attempt
	worked        time.Duration      // by the requests in that attempt
	lost          *Txn               // the latest one before it whose commit has conflicted
	keys          []proto.Key        // to read from a snapshot
	tears         int                // attempts that have found a changed page
	blocked       time.Time          // when an attempt first found a flush in progress
	ahead         bool               // the store has refused to write the pages together with their roots
	aheadAttempts int                // that have written ahead in vain
	abandoned     []reservation      // by those attempts
	wrote         bool               // the last attempt has staged writes
	ticket        *ticket            // of the latest attempt, if it has effects
}

// lead commits w together with the requests that wait behind it.
func (r *runner) lead(w *request) error {
	m := r.manager
	r.leads = true
	ctx, cancel := record.Detach(context.WithoutCancel(w.ctx)) // the others may have later deadlines
	defer cancel()
	r.endPermit = m.awaitPermit(ctx, m.queues.keysOf(w), 0)
	for {
		*r = runner{manager: m, ctx: ctx, batch: m.queues.take(w), leads: true, endPermit: r.endPermit}
		for _, other := range r.batch { // a logout keeps its lane in another request's batch
			r.ctx = monitor.WithLane(r.ctx, monitor.LaneOf(other.ctx))
		}
		r.keys = r.staleKeys()
		err := r.commit()
		if len(r.batch) == 1 || !partMaySucceed(err) {
			return err
		}
		m.queues.shrink(r.batch)
		m.queues.putBack(r.batch, 1)
	}
}

// partMaySucceed reports whether a batch has been refused for its size, or for only some of its writes.
func partMaySucceed(err error) bool {
	return !errors.Is(err, record.ErrOutcomeUnknown) && (quota.Refused(err) || errors.Is(err, store.ErrTooLarge) ||
		errors.Is(err, store.ErrPartial) || errors.Is(err, proto.ErrCorrupt))
}

// staleKeys returns the keys that the batch should not expect to find in the cache.
func (r *runner) staleKeys() (keys []proto.Key) {
	now := r.manager.records.Now()
	for _, w := range r.batch {
		keys = append(keys, r.manager.permits.contended(w.keys...)...)
		for _, key := range w.reads {
			// The invalidations of the previous permit may not have arrived yet.
			if r.endPermit != nil || !r.manager.table.Usable(key, now) {
				keys = append(keys, key)
			}
		}
	}
	return distinct(keys)
}

// commit makes attempts until one does not conflict.
func (r *runner) commit() error {
	defer r.held.Release()
	m := r.manager
	err := m.records.Txn(r.ctx, r.attempt)
	if errors.Is(err, store.ErrTooLarge) && len(r.batch) == 1 && r.last.inPlace > 0 {
		r.ahead = true
		err = m.records.Txn(r.ctx, r.attempt)
	}
	if err != nil {
		r.releaseTicket()
		r.abandonLast()
		if u := r.last; u != nil && (len(u.effects) > 0 || slices.ContainsFunc(u.order, u.replacesExpired)) {
			m.unpublished(err)
		}
	}
	m.abandon(r.abandoned) // not earlier, because it would conflict with the next attempt
	return err
}

// attempt runs the batch, and stages its writes in tx.
func (r *runner) attempt(tx *record.Txn) error {
	if r.last != nil {
		if err := r.prepareRetry(); err != nil {
			return err
		}
	}
	barrier := store.NewBarrier(r.manager.records.Store)
	r.worked = 0
	r.prefetcher = prefetcher{}
	err := r.run(tx.Level)
	for r.last.DryRun() {
		r.prefetcher.fetch(r.batch[0].caller, r.last)
		r.worked = 0
		err = r.run(tx.Level)
	}
	u := r.last
	switch {
	case err != nil && u.torn == nil:
		return err
	case !r.leads && r.enqueue():
		return errQueued
	case u.torn != nil:
		return record.ErrStale
	case u.needsSnapshot():
		r.keys = u.snapshotKeys()
		return record.ErrStale
	}
	if err := u.validate(barrier); err != nil {
		return err
	}
	pages, err := u.sealTrees(r.ahead)
	if err != nil {
		return err
	}
	r.wrote = u.stage(tx)
	tx.CallerPropagates = true
	for _, page := range pages {
		record.Stage(tx, r.manager.table, page)
	}
	if err := r.checkFlushes(); err != nil {
		return err
	}
	if u.hasEffects() {
		r.ticket = r.manager.tickets.take(u.commitKeys())
	}
	return nil
}

// run runs the batch in a new transaction, r.last. If some work fails, it starts over without it. It cuts the batch
// short if that takes more time or memory than expected.
func (r *runner) run(level record.Level) error {
	u := &Txn{
		ctx: r.ctx, manager: r.manager, held: &r.held, prefetcher: &r.prefetcher, level: level,
		used: map[txnKey]*usedValue{},
	}
	r.last = u
	if err := u.readSnapshot(r.keys); err != nil {
		return err
	}
	u.Now = r.manager.records.Now()
	u.began = u.Now
	read := 0
	for i, w := range r.batch {
		if i > 0 && (r.worked > maxBatchWork || read > maxBatchBytes) {
			r.batch = r.manager.queues.putBack(r.batch, i)
			break
		}
		if w.err == nil && r.leads && w.ctx.Err() != nil {
			w.err = fmt.Errorf("%w: %w", store.ErrUnavailable, w.ctx.Err())
		}
		if w.err != nil {
			continue
		}
		if len(r.batch) > 1 {
			u.nextRequest()
		}
		err := w.work(u)
		if len(r.batch) > 1 {
			r.worked += r.manager.records.Now().Sub(u.began)
			read += u.read
		}
		switch {
		case u.torn != nil:
			return record.ErrStale
		case err == nil:
		case u.DryRun():
			return record.ErrStale
		case errors.Is(err, ErrTooLarge) && level != record.Latest:
			return record.ErrStale // the stored value may be smaller
		case len(r.batch) == 1, errors.Is(err, store.ErrConflict), i > 0 && errors.Is(err, store.ErrTooLarge):
			return err
		default:
			w.err = err
			return r.run(level)
		}
	}
	return nil
}

// enqueue enters a queue if the latest attempt was a write. It reports whether that attempt must not be committed.
//
// A script that only reads a key and publishes its value enters the queue too. If it ran beside a commit to that key,
// it could read the old value and yet get the later ticket.
func (r *runner) enqueue() bool {
	u, w := r.last, r.batch[0]
	if !u.writes() && !u.hasEffects() && u.torn == nil {
		return false
	}
	w.keys = u.commitKeys()
	if len(w.keys) == 0 {
		return false
	}
	w.reads = u.readKeys()
	w.bytes = max(u.read, u.bytes)
	r.leads = r.manager.queues.enter(w)
	return !r.leads || len(r.manager.permits.contended(w.keys...)) > 0
}

// prepareRetry learns from the latest attempt, which has failed.
func (r *runner) prepareRetry() (err error) {
	m, u := r.manager, r.last
	r.releaseTicket()
	r.abandonLast()
	if r.aheadAttempts >= maxAheadAttempts {
		return errAheadAttempts
	}
	if u.writes() {
		if r.lost != nil { // one conflict usually means no more than a stale cache entry
			m.announce(u.changedSince(r.lost))
		}
		r.lost = u
	}
	now := m.records.Now()
	took := now.Sub(cmp.Or(u.Now, now)) // u.Now is zero if the snapshot has failed
	if r.leads && (r.endPermit == nil || took > maxPermit/2) {
		r.yield()
		r.endPermit = m.awaitPermit(r.ctx, m.queues.keysOf(r.batch[0]), took)
	}
	if u.torn != nil {
		r.tears++
		r.keys, err = u.keysAfterTear(r.tears)
		return err
	}
	keys := append(u.readKeys(), r.keys...)
	// A record that has not been seen may be of any size. Those that might not fit in memory are read later.
	unseen := min(2*(len(r.batch)-1), 2*int(m.records.InUseBytes)/m.opts.MaxBytes)
	for _, v := range u.order {
		switch {
		case !v.assumed:
		case v.base != nil:
			keys = append(keys, v.key)
		case unseen > 0:
			keys = append(keys, v.key)
			unseen--
		}
	}
	if len(keys) > 1 && u.fitsSnapshot() {
		r.keys = distinct(keys)
	}
	return nil
}

// abandonLast takes over the reservations of the latest attempt, which has failed.
func (r *runner) abandonLast() {
	if len(r.last.reserved) > 0 {
		r.aheadAttempts++
		r.abandoned = append(r.abandoned, r.last.reserved...)
		r.last.reserved = nil
	}
}

// yield ends the permit, if there is one.
func (r *runner) yield() {
	if r.endPermit != nil {
		r.endPermit()
		r.endPermit = nil
	}
}

// leave lets the next batch begin.
func (r *runner) leave() {
	r.yield()
	if r.leads {
		r.manager.queues.leave(r.batch[0])
		r.leads = false
	}
}

// finish delivers the outcome of the commit to the rest of the batch.
func (r *runner) finish(outcome error) {
	r.releaseTicket()
	r.leave()
	for _, w := range r.batch[1:] {
		w.err = cmp.Or(w.err, outcome)
		w.leads <- false
	}
}

// commitKeys returns the keys that the transaction writes, or that the store must confirm as unchanged.
func (u *Txn) commitKeys() (keys []proto.Key) {
	for _, v := range u.order {
		if v.written || u.writer && (v.isCondition() || v.decides) {
			keys = append(keys, v.key)
		}
	}
	return keys
}

// readKeys returns the keys and pages that the transaction has read, for the next attempt to read in one batch.
func (u *Txn) readKeys() (keys []proto.Key) {
	if !u.fitsSnapshot() {
		return nil
	}
	for _, v := range u.order {
		if !v.assumed {
			keys = append(keys, v.key)
		}
		if tree := v.storedTree(); tree != 0 && v.written { // in case a page is split
			keys = append(keys, u.manager.ledgerKey(tree))
		}
	}
	return slices.AppendSeq(keys, maps.Keys(u.pages))
}

// fitsSnapshot reports whether any store that accepts the commit can also read the transaction's keys at once.
func (u *Txn) fitsSnapshot() bool { return len(u.order) <= store.PortableChanges || u.checkedByStore() }

// changedSince returns the keys that others have written since an earlier attempt. For a flushed record, that is the
// key of the sweep, which has deleted it or is about to.
func (u *Txn) changedSince(earlier *Txn) (keys []proto.Key) {
	for _, v := range u.order {
		switch old := earlier.used[v.txnKey]; {
		case v.base == nil:
		case v.base.Value.record.flushedBy(v.flushed):
			keys = append(keys, u.manager.key(databasePrefix(v.database)))
		case old != nil && old.base != nil && old.base.CAS != v.base.CAS:
			keys = append(keys, v.key)
		}
	}
	return distinct(keys)
}
