package keyspace

import (
	"context"
	"errors"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// Do runs work in a transaction and commits it atomically, retrying if another client has modified one of its values.
// work must therefore have no other side effects, or reset them when it starts. If work returns an error, Do returns it
// without writing.
//
// Before returning, Do waits for peers to invalidate their cache entries, which gives the client read-your-writes on
// any node. It waits at most one second; a peer that has not confirmed by then may serve stale values for up to two
// more seconds.
func (m *Manager) Do(ctx context.Context, work func(*Txn) error) error {
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	return m.run(ctx, proto.Key{}, work)
}

// run is like Do. If the caller has entered a key's queue, held is that key, and run leaves the queue after the write.
func (m *Manager) run(ctx context.Context, held proto.Key, work func(*Txn) error) error {
	r := runner{manager: m, ctx: ctx, now: m.records.Now(), work: work, held: held}
	defer r.leave()
	err := m.records.Txn(ctx, r.attempt)
	if errors.Is(err, store.ErrTooLarge) && r.last.inPlace > 0 {
		r.ahead = true
		err = m.records.Txn(ctx, r.attempt)
	}
	if err != nil {
		r.abandonLast()
	}
	m.abandon(r.abandoned) // not earlier, because it would conflict with the next attempt
	if err != nil {
		m.failed(err, r.invalidations)
		return err
	}
	if r.waiting != nil {
		return r.waiting.wait(ctx, m, r.queuedOn)
	}
	u := r.last
	r.leave()
	u.collectLater()
	u.committed(r.invalidations)
	return nil
}

// runner holds what the attempts of one transaction share.
type runner struct {
	manager *Manager
	ctx     context.Context
	now     time.Time
	work    func(*Txn) error

	last          *Txn          // the latest attempt
	keys          []proto.Key   // to read from a snapshot
	tears         int           // attempts that have found a changed page
	ahead         bool          // the store has refused to write the pages together with their roots
	aheadAttempts int           // that have written ahead in vain
	abandoned     []reservation // by those attempts
	invalidations []proto.Notification

	held     proto.Key // whose queue the transaction leads
	waiting  *queued   // set if the work has been queued behind another write
	queuedOn proto.Key
}

// attempt runs the work once, and stages its writes in tx.
func (r *runner) attempt(tx *record.Txn) (err error) {
	r.abandonLast()
	if r.aheadAttempts >= maxAheadAttempts {
		return errAheadAttempts
	}
	switch {
	case r.last == nil:
	case r.last.torn != nil:
		r.tears++
		if r.keys, err = r.last.keysAfterTear(r.tears); err != nil {
			return err
		}
	case r.keys == nil:
		r.keys = r.last.retryKeys()
	}
	u := &Txn{Now: r.now, ctx: r.ctx, manager: r.manager, level: tx.Level, used: map[txnKey]*usedValue{}}
	r.last = u
	barrier := store.NewBarrier(r.manager.records.Store)
	if err := u.readSnapshot(r.keys); err != nil {
		return err
	}
	switch err := r.work(u); {
	case u.torn != nil:
		if u.writer && len(u.order) == 1 && r.enqueue(u.order[0].key) { // the other writer is probably local
			return nil
		}
		return record.ErrStale
	case errors.Is(err, ErrTooLarge) && tx.Level != record.Latest:
		return record.ErrStale // the stored value may be smaller
	case err != nil:
		return err
	case u.needsSnapshot():
		r.keys = u.snapshotKeys()
		return record.ErrStale
	}
	if key, only := u.onlyWrite(); only && r.enqueue(key) {
		return nil
	}
	if err := u.validate(barrier); err != nil {
		return err
	}
	pages, err := u.sealTrees(r.ahead)
	if err != nil {
		return err
	}
	r.invalidations = u.stage(tx)
	tx.CallerPropagates = true // the key's next write need not wait for the peers
	for _, page := range pages {
		record.Stage(tx, r.manager.table, page)
	}
	return nil
}

// abandonLast takes over the reservations of the latest attempt, which has failed.
func (r *runner) abandonLast() {
	if r.last != nil && len(r.last.reserved) > 0 {
		r.aheadAttempts++
		r.abandoned = append(r.abandoned, r.last.reserved...)
		r.last.reserved = nil
	}
}

// enqueue enters a key's queue, unless the transaction leads one. It reports whether another one will run the work.
func (r *runner) enqueue(key proto.Key) bool {
	if r.held != (proto.Key{}) {
		return false
	}
	waiting, first := r.manager.queues.enter(key, r.work)
	r.waiting, r.queuedOn = waiting, key
	if first {
		r.held = key
	}
	return waiting != nil
}

func (r *runner) leave() {
	if r.held != (proto.Key{}) {
		r.manager.queues.leave(r.held)
		r.held = proto.Key{}
	}
}

// retryKeys returns the keys that the next attempt should read in one batch rather than one by one, or nil. They are
// those whose records this attempt has seen, because the others may be of any size.
func (u *Txn) retryKeys() (keys []proto.Key) {
	for _, v := range u.order {
		if v.base != nil {
			keys = append(keys, v.key)
		}
	}
	if len(keys)+len(u.pages) < 2 || len(keys) > store.PortableChanges {
		return nil
	}
	for key := range u.pages {
		keys = append(keys, key)
	}
	return distinct(keys)
}
