package record

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
)

// ErrStale makes [Retry] repeat an attempt whose outcome rests on a cache entry. A cache entry cannot prove that a
// write has nothing to do, or that it must fail.
var ErrStale = fmt.Errorf("%w: the cached record may be stale", store.ErrConflict)

// Retry repeats a read-modify-write until it returns something other than store.ErrConflict or [ErrStale]. attempt must
// read at the given level, which is Session the first time and Latest after that.
//
// The first conflict is retried at once, and later ones after a jittered exponential backoff. When ctx ends, Retry
// returns store.ErrUnavailable.
func Retry(ctx context.Context, attempt func(Level) error) error {
	for conflicts, level := 0, Session; ; level = Latest {
		switch err := attempt(level); {
		case err == nil || !errors.Is(err, store.ErrConflict):
			return err
		case level != Latest && errors.Is(err, ErrStale):
			continue
		}
		err := ctx.Err()
		if conflicts > 0 {
			err = clock.Sleep(ctx, rand.N(min(time.Millisecond<<min(conflicts, 5), maxBackoff)))
		}
		conflicts++
		if err != nil {
			return fmt.Errorf("%w: gave up after %d conflicts with other writers: %w",
				store.ErrUnavailable, conflicts, err)
		}
	}
}

const maxBackoff = 20 * time.Millisecond

// Records is a [Table] or [Uncached], or a type that embeds one to intercept its reads and writes.
type Records[V any] interface {
	Get(ctx context.Context, key proto.Key, want Want) (*Entry[V], error)
	Put(ctx context.Context, w Write[V]) (*Entry[V], error)

	publish(...proto.Notification)
	propagate([]proto.Notification)
	pending() *pendingWrites // needed only if V is Tracked
	durability() store.Barrier
}

// Update is [Update] for the records of this table.
func (t *Table[V]) Update(ctx context.Context, key proto.Key, change func(old V) (*Write[V], error)) (V, error) {
	return Update(ctx, t, key, change)
}

// Update changes a record by compare-and-swap and returns the value that it wrote. It calls change with the current
// value, which is the zero value if there is no record and must not be modified. change returns one of:
//   - the write, without Key and Base;
//   - nil to leave the record as it is. Update then returns old. If V is [Tracked], or an earlier attempt was
//     ambiguous, it first confirms that old is durable;
//   - an error, which Update returns.
//
// change may be called several times: after a conflict, after it returned nil or an error for a cache entry, and,
// unless V is Tracked, after an ambiguous write. In the last case it must be idempotent.
//
// Update returns ErrOutcomeUnknown if the write may have been applied. After any other error, nothing was written. When
// ctx ends it returns store.ErrUnavailable, but does not cancel a write in flight: see [Detach].
func Update[V any](
	ctx context.Context, records Records[V], key proto.Key, change func(old V) (*Write[V], error),
) (saved V, err error) {
	var ambiguous error // of the last write that may have been applied, until a later attempt settles the outcome
	err = Retry(ctx, func(level Level) error {
		barrier := records.durability()
		base, err := records.Get(ctx, key, Want{Level: level})
		var old V
		switch {
		case err == nil:
			old = base.Value
		case !errors.Is(err, store.ErrNotFound):
			return err
		}
		write, err := change(old)
		if err != nil || write == nil {
			if _, uncached := records.(Uncached[V]); level != Latest && !uncached {
				return ErrStale
			}
			if ambiguous != nil || isTracked(old) {
				err = cmp.Or(AwaitDurable(ctx, barrier), err)
			}
			if ambiguous != nil && err == nil {
				records.propagate(nil) // the earlier attempt may have done the work
			}
			saved, ambiguous = old, nil
			return err
		}
		write.Key, write.Base = key, base
		entry, _, err := commit(ctx, records, *write)
		switch {
		case err == nil:
			saved, ambiguous = entry.Value, nil
			records.propagate(write.Notifications)
		case errors.Is(err, ErrOutcomeUnknown):
			ambiguous = nil
		case errors.Is(err, store.ErrAmbiguous):
			ambiguous = err
			_ = clock.Sleep(ctx, RetryPause) // Retry reports the end of ctx
			return store.ErrConflict
		case errors.Is(err, store.ErrNotFound):
			return store.ErrConflict
		}
		return err
	})
	return saved, unknownAfter(ambiguous, err)
}

// AwaitDurable waits until everything read since the creation of the barrier is durable. Call it before acknowledging a
// write that found nothing to do, because an unconfirmed earlier attempt may have done the work. It returns
// ErrOutcomeUnknown if durability is not confirmed.
func AwaitDurable(ctx context.Context, barrier store.Barrier) error {
	return unknownAfter(barrier.Wait(ctx), nil)
}

// unknownAfter returns err, or ErrOutcomeUnknown if an earlier write was ambiguous.
func unknownAfter(ambiguous, err error) error {
	if ambiguous != nil {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, ambiguous)
	}
	return err
}
