package record

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record/quota"
	"klatch/proto"
	"klatch/store"
)

// ErrOutcomeUnknown means that a write was ambiguous and the record does not show whether it was applied.
var ErrOutcomeUnknown = errors.New("it is unknown whether the change was saved")

const (
	// WriteTimeout limits a write whose caller has set no deadline.
	WriteTimeout = 10 * time.Second
	// RetryPause is the interval between attempts to resolve an ambiguous write.
	RetryPause = 50 * time.Millisecond
	// maxWait limits a commit, including the resolution of an ambiguous outcome.
	maxWait = 5 * time.Second
)

// Tracked is a value that lists its recent writes, so that an ambiguous write can be found in it. Every write must
// add itself to the list, even one that changes nothing else.
type Tracked interface {
	Value
	// Writes returns the last writes of up to proto.MaxWrites nodes, newest last.
	Writes() []proto.Write
}

// Write is one write of a record.
type Write[V any] struct {
	Key     proto.Key
	Base    *Entry[V] // the revision to replace; nil if there is no record
	Value   V
	Encoded []byte // the stored form of Value

	TTL        time.Duration
	Durability store.Durability

	// Notifications are published to the peers. Default: an invalidation.
	Notifications []proto.Notification
	// Charge is the effect on the quota, for a kind whose records differ in class. Default: see [Kind.Weigh].
	Charge quota.Charge
}

func (w *Write[V]) options() store.PutOptions {
	return store.PutOptions{CAS: w.Base.cas(), TTL: w.TTL, Durability: w.Durability}
}

// sendAndResolve sends a write or a transaction, and resolves an ambiguous outcome. It returns nil if the write was
// applied, and ErrOutcomeUnknown if time runs out first.
//
// After an ambiguous attempt it calls resolve with the error of send, and sends again while the outcome is open. send
// must repeat the same bytes with the same CAS, which the store cannot apply twice. The error of a resend says nothing
// about the first attempt, so each one is resolved too.
func sendAndResolve(
	ctx context.Context, send func(context.Context) error, resolve func(context.Context, error) (outcome, error),
) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, context.Cause(ctx)) // nothing was sent
	}
	ctx, cancel := detach(ctx, maxWait)
	defer cancel()
	first := send(ctx)
	if !errors.Is(first, store.ErrAmbiguous) {
		return first
	}
	for sendErr := first; sendErr != nil; sendErr = send(ctx) {
		if found, err := resolve(ctx, sendErr); found != open {
			return err
		}
		if clock.Sleep(ctx, RetryPause) != nil {
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, first)
		}
	}
	return nil
}

// commit is [Table.Commit] for one record.
func commit[V any](ctx context.Context, records Records[V], w Write[V]) (entry *Entry[V], newest bool, err error) {
	if isTracked(w.Value) {
		defer records.pending().end(track(records.pending(), &w))
	}
	sinceSent := records.durability()
	send := func(ctx context.Context) (err error) {
		entry, err = records.Put(ctx, w)
		return err
	}
	var found outcome
	resolve := func(ctx context.Context, sendErr error) (_ outcome, err error) {
		if !isTracked(w.Value) {
			return failed, sendErr // only a Tracked value shows whether a write was applied
		}
		entry, found, err = readBack(ctx, records, &w, sinceSent)
		if found == applied || found == overtaken {
			records.publish(w.Notifications...)
		}
		return found, err
	}
	if err := sendAndResolve(ctx, send, resolve); err != nil {
		return nil, false, err
	}
	return entry, found != overtaken, nil
}

// track registers a write in flight and returns its version, for pending.end.
func track[V any](pending *pendingWrites, w *Write[V]) proto.Version {
	mine := last(w.Value)
	if w.Base != nil {
		// This write displaces the node's previous one from the record's list. If that one is still being resolved, it
		// can no longer be found there, so record that it was applied.
		pending.noteApplied(lastOf(mine.Writer, w.Base.Value).Version)
	}
	pending.begin(mine.Version)
	return mine.Version
}

// outcome is the resolution of an ambiguous write.
type outcome uint8

const (
	open      outcome = iota // not known yet
	applied                  // applied, and the record has not changed since
	overtaken                // applied, and the record has changed again
	failed                   // not applied, or impossible to determine
)

// readBack reads the record to resolve an ambiguous write. A visible write counts as applied only once it is durable.
// sinceSent is a durability barrier (not a staleness barrier) that was created before the write was first sent.
func readBack[V any](
	ctx context.Context, records Records[V], w *Write[V], sinceSent store.Barrier,
) (*Entry[V], outcome, error) {
	barrier := records.durability()
	entry, found, err := findWrite(ctx, records, w)
	if found == overtaken {
		// findWrite may have relied on pendingWrites, and so on an earlier read by another request. A barrier covers
		// only the reads after its creation, so use the older one.
		barrier = sinceSent
	}
	if found == applied || found == overtaken {
		if err := barrier.Wait(ctx); err != nil {
			return nil, open, fmt.Errorf("%w: %v", store.ErrUnavailable, err)
		}
	}
	return entry, found, err
}

// findWrite reads the record and looks for a write in it.
func findWrite[V any](ctx context.Context, records Records[V], w *Write[V]) (*Entry[V], outcome, error) {
	current, err := records.Get(ctx, w.Key, Want{Level: Latest})
	switch {
	case errors.Is(err, store.ErrNotFound) && w.Base == nil:
		// The write has not been applied yet. If the record had been written and deleted, there would be a tombstone.
		return nil, open, err
	case errors.Is(err, store.ErrNotFound):
		// The write may have been applied before the record was deleted.
		return nil, failed, fmt.Errorf("%w: the record was deleted", ErrOutcomeUnknown)
	case errors.Is(err, store.ErrUnavailable):
		return nil, open, err
	case err != nil:
		return nil, failed, fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	writes, mine := writesOf(current.Value), last(w.Value)
	switch {
	case last(current.Value) == mine:
		return current, applied, nil
	case slices.Contains(writes, mine), records.pending().wasApplied(mine.Version):
		// Return the caller's value rather than the newer one. The caller has not seen the newer changes, so a write
		// based on that revision would revert them.
		return &Entry[V]{Value: w.Value, CAS: current.CAS}, overtaken, nil
	case w.Base != nil && current.CAS == w.Base.CAS:
		return nil, open, nil
	// The record has changed, and does not list this write. That proves a conflict, unless the write was applied and
	// then evicted from the list. Each of these rules that out: the list is not full; it still has a lower version,
	// which would have been evicted first; it still has this node's earlier write, which this one would have replaced.
	case len(writes) < proto.MaxWrites, writes[0].Version < mine.Version,
		lastOf(mine.Writer, current.Value) != proto.Write{}:
		return nil, failed, fmt.Errorf("%w: another write came first", store.ErrConflict)
	default:
		return nil, failed, fmt.Errorf("%w: more than %d nodes have written since", ErrOutcomeUnknown, proto.MaxWrites)
	}
}

func isTracked(value any) bool {
	_, ok := value.(Tracked)
	return ok
}

func writesOf(value any) []proto.Write { return value.(Tracked).Writes() }

// last returns the last write in the record's list, or the zero value if the list is empty.
func last(value any) proto.Write {
	writes := writesOf(value)
	if len(writes) == 0 {
		return proto.Write{}
	}
	return writes[len(writes)-1]
}

// lastOf returns the last write of a node in the record's list, or the zero value if there is none.
func lastOf(writer uint64, value any) proto.Write {
	for _, w := range slices.Backward(writesOf(value)) {
		if w.Writer == writer {
			return w
		}
	}
	return proto.Write{}
}

// Detach returns a context for a write. It keeps the deadline of ctx, or else times out after [WriteTimeout], but
// ignores cancellation: even if the client disconnects, the node needs the outcome to update its cache and its peers.
func Detach(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), deadline)
	}
	return context.WithTimeout(context.WithoutCancel(ctx), WriteTimeout)
}

// detach is like Detach, but also ends after limit.
func detach(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	end := time.Now().Add(limit)
	if deadline, ok := ctx.Deadline(); ok && deadline.Before(end) {
		end = deadline
	}
	return context.WithDeadline(context.WithoutCancel(ctx), end)
}
