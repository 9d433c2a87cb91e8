package liveness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/store"
)

// Peers that have written a node off trust their caches without its heartbeats, and do not notice if it fails again.
// So a node writes only while it holds a permit, which it gets in one of three ways:
//
//   - Its record is live, and it has registered in the index since that record last expired. This is the normal case.
//   - The store is full, or the shard of its record is down, and it has just registered in the index once more. Peers
//     that cannot reach it report each such registration as missed.
//   - The index is unwritable for one of the same reasons. Deletes and healthy shards must keep working. Peers notice a
//     full store by themselves; see Options.Full. A node that has never registered must wait for the index's shard,
//     because its peers would not know that it exists.

const (
	// minRecordLife is how long a record is certain to last. Some stores round expiry to whole seconds.
	minRecordLife = recordTTL - time.Second
	// shortPermit is the life of a permit without a record. Peers repeat their staleness barrier for longer.
	shortPermit = 3 * time.Second
)

var errNotRegistered = fmt.Errorf("%w: this node is not registered in the store", store.ErrUnavailable)

// permit lets this node write for a while. It is immutable.
type permit struct {
	issued     time.Time
	life       time.Duration
	registered time.Time // see RegisteredSince
}

func (p *permit) valid(now time.Time) bool { return p != nil && clock.Elapsed(p.issued, now) <= p.life }

// attempt is one call of refresh.
type attempt struct {
	done chan struct{} // closed when err is set
	err  error
}

func newAttempt() *attempt { return &attempt{done: make(chan struct{})} }

// EnsureRegistered must precede each write of a record that peers may cache. It returns at once unless they may have
// written this node off, and otherwise registers it again. Concurrent calls share that work. All errors wrap
// store.ErrUnavailable.
func (m *Monitor) EnsureRegistered(ctx context.Context) error {
	var cause error
	for attempts := 0; ; attempts++ {
		current := m.attempt.Load()
		if m.permit.Load().valid(m.opts.Now()) {
			return nil
		}
		if attempts == 2 { // the first may have begun while the store was still down
			return notRegistered(cause)
		}
		m.refreshSoon()
		select {
		case <-current.done:
			cause = current.err
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", errNotRegistered, ctx.Err())
		case <-m.ctx.Done():
			return errNotRegistered
		}
	}
}

// refreshSoon starts the next attempt early, without waiting for it.
func (m *Monitor) refreshSoon() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// notRegistered returns the error for a write that was not sent. cause may be nil.
func notRegistered(cause error) error {
	if cause == nil {
		return errNotRegistered
	}
	if refused, ok := errors.AsType[*store.RefusedError](cause); ok {
		return refused
	}
	return fmt.Errorf("%w: %v", errNotRegistered, cause) // not %w: an unsent write is never ambiguous
}

// RegisteredSince returns the time since which every check by a peer has found this node alive. It is zero if the next
// one may not.
func (m *Monitor) RegisteredSince() time.Time {
	if p := m.permit.Load(); p.valid(m.opts.Now()) {
		return p.registered
	}
	return time.Time{}
}

// refresh renews this node's record, registration and permit, as far as they are due.
func (m *Monitor) refresh() error {
	defer m.lockWrites()()
	recordErr := m.renew()
	if allowsOtherWrites(recordErr) {
		m.checkExpiry(m.opts.Now())
	} else if recordErr != nil && !store.IsReadOnly(recordErr) {
		return recordErr
	}
	began := m.opts.Now()
	indexErr := m.list()
	switch {
	case m.gone:
		m.permit.Store(nil)
	case m.listed && !m.mayHaveExpired(began):
		m.permit.Store(&permit{issued: m.renewed, life: minRecordLife, registered: m.listedAt})
	case m.listed && !m.listedAt.Before(began), errors.Is(indexErr, store.ErrFull),
		errors.Is(indexErr, store.ErrPartial) && !m.listedAt.IsZero():
		m.permit.Store(&permit{issued: began, life: shortPermit})
	}
	return cmp.Or(indexErr, recordErr)
}

// allowsOtherWrites reports whether a store that has failed a write with err may still change other records.
func allowsOtherWrites(err error) bool {
	return errors.Is(err, store.ErrFull) || errors.Is(err, store.ErrPartial)
}

// mayHaveExpired reports whether this node's record may be gone. The caller holds writing.
func (m *Monitor) mayHaveExpired(now time.Time) bool {
	return clock.Elapsed(m.renewed, now) > minRecordLife
}

// checkExpiry makes this node register again if its record may have expired: the others then count it as dead, and
// would miss its next writes if it left before their next check. The caller holds writing.
func (m *Monitor) checkExpiry(now time.Time) {
	if m.mayHaveExpired(now) {
		m.listed = false
	}
}
