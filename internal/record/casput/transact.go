package casput

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"klatch/internal/record/near"
	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// Transact makes several writes in one step, and finds out whether they were applied. others are conditions on other records, and the
// memory of an operation: see store.Check and once.Operation. Transact returns store.ErrConflict if a condition is not met,
// [ErrUnknown] if the outcome stays unknown, or any other error of store.Transact.
func Transact[V Value](ctx context.Context, records *near.Cache[V], writes []Write[V], others []store.Change) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, context.Cause(ctx)) // nothing was sent
	}
	ctx, cancel := follow(ctx, maxWait)
	defer cancel()
	var changes []store.Change
	var values []V
	var news []proto.Notification
	for i := range writes {
		w := &writes[i]
		defer records.Pending().End(begin(records.Pending(), w))
		changes = append(changes, store.Change{Verb: store.Put, Key: w.Key, Value: w.Encoded, PutOptions: w.options()})
		values, news = append(values, w.Value), append(news, w.News...)
	}
	changes = append(changes, others...)
	if len(writes) == 0 {
		err := records.Transact(ctx, changes, values)
		if errors.Is(err, store.ErrAmbiguous) {
			return fmt.Errorf("%w: %v", store.ErrUnavailable, err) // no document could change
		}
		return err
	}
	// All writes are applied or none, so one record shows the outcome. It must list a new write.
	shown := max(0, slices.IndexFunc(writes, func(w Write[V]) bool { return w.Base == nil || last(w.Base.Value) != last(w.Value) }))
	var lost error // the error of the first attempt whose answer was lost
	sinceSent := records.Barrier()
	for {
		sent := records.Transact(ctx, changes, values, news...)
		switch {
		case sent == nil:
			return nil
		case lost != nil:
		case errors.Is(sent, store.ErrAmbiguous):
			lost = sent
		default:
			return sent
		}
		_, outcome, err := readBack(ctx, records, &writes[shown], sinceSent)
		switch {
		case outcome == applied, outcome == overtaken:
			records.Tell(news...)
			return nil
		case outcome == failed:
			return err
		case errors.Is(sent, store.ErrConflict) && !errors.Is(err, store.ErrUnavailable):
			return sent // another record has changed, so no attempt can be applied any more
		case clock.Sleep(ctx, Pause) != nil:
			return fmt.Errorf("%w: %w", ErrUnknown, lost)
		}
	}
}
