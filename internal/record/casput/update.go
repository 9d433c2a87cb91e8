package casput

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"klatch/internal/record/near"
	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// Records reads and writes the records of one kind. [near.Cache] and [Uncached] implement it.
type Records[V any] interface {
	Get(ctx context.Context, key proto.Key, want near.Want) (*near.Copy[V], error)
	Put(ctx context.Context, key proto.Key, value V, encoded []byte, opts store.PutOptions, news ...proto.Notification) (*near.Copy[V], error)
	// Tell publishes the news of a write whose answer was lost. Put calls it after it has found out that the write was applied.
	Tell(news ...proto.Notification)
	// Pending returns the writes of this node whose outcome is not known yet. It is only needed if V is a [Value].
	Pending() *near.Pending
	// Barrier returns a durability barrier for the reads that begin after the call.
	Barrier() store.Barrier
}

// Update changes a record and returns the value that it wrote. It calls change with the current value, or with the zero value if
// there is no record. change must not modify old. It returns one of these:
//   - the new record, without Key and Base,
//   - nil to leave the record as it is; Update then returns old. If V is a [Value], or an earlier attempt was ambiguous, it first
//     confirms that old is durable,
//   - an error, which Update returns.
//
// Update may call change several times:
//   - after another writer came first,
//   - after change returned nil or an error for a copy from memory, because this copy may be old,
//   - after a lost answer, if V is not a [Value]. The change must then do no harm if it is applied twice.
//
// Update returns ErrUnknown if the write may have been applied. After any other error, nothing was written. It returns
// store.ErrUnavailable when ctx ends. The end of ctx does not cancel a write that was already sent: see [Follow].
func Update[V any](ctx context.Context, records Records[V], key proto.Key, change func(old V) (*Write[V], error)) (saved V, err error) {
	var none V
	var want near.Want
	var lost error // error of the last write that may have been applied
	for attempt := 0; ; {
		barrier := records.Barrier()
		base, err := records.Get(ctx, key, want)
		old := none
		switch {
		case err == nil:
			old = base.Value
		case !errors.Is(err, store.ErrNotFound):
			return none, unknownAfter(lost, err)
		}
		write, err := change(old)
		if err != nil || write == nil {
			if want.Level != near.Latest {
				want.Level = near.Latest
				continue
			}
			if lost != nil || listsWrites(old) {
				err = cmp.Or(Confirm(ctx, barrier), err)
			}
			return old, err
		}
		write.Key, write.Base = key, base
		copy, _, err := Put(ctx, records, *write)
		switch {
		case err == nil:
			return copy.Value, nil
		case errors.Is(err, ErrUnknown):
			return none, err
		case errors.Is(err, store.ErrAmbiguous):
			lost = err
			_ = clock.Sleep(ctx, Pause) // BackOff reports the end of ctx
		case !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrNotFound):
			return none, unknownAfter(lost, err)
		}
		if err := BackOff(ctx, attempt); err != nil {
			return none, unknownAfter(lost, err)
		}
		attempt++
		want.Level = near.Latest
	}
}

// Confirm waits until what was read since the creation of the barrier is durable. Call it before acknowledging a write that found
// nothing to do: an unconfirmed earlier attempt may have done the work. It returns ErrUnknown if durability is not confirmed.
func Confirm(ctx context.Context, barrier store.Barrier) error {
	return unknownAfter(barrier.Wait(ctx), nil)
}

// unknownAfter returns err, or ErrUnknown if an earlier write may have been applied.
func unknownAfter(lost, err error) error {
	if lost != nil {
		return fmt.Errorf("%w: %w", ErrUnknown, lost)
	}
	return err
}

// BackOff waits before a writer tries again after a conflict. For attempt 0 it does not wait. After that it waits for a random
// time, so that two writers do not collide again. The maximum doubles with each attempt, up to 20 ms. BackOff returns
// store.ErrUnavailable if ctx has ended.
func BackOff(ctx context.Context, attempt int) error {
	var err error
	if attempt == 0 {
		err = ctx.Err()
	} else {
		most := min(time.Millisecond<<min(attempt, 5), 20*time.Millisecond)
		err = clock.Sleep(ctx, rand.N(most))
	}
	if err != nil {
		return fmt.Errorf("%w: gave up after %d conflicts with other writers: %w", store.ErrUnavailable, attempt+1, err)
	}
	return nil
}
