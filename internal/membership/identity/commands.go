package identity

import (
	"context"
	"errors"
	"time"

	"klatch/internal/clock"
	"klatch/store"
)

// Accept makes nodes adopt a store as is, even if it is empty or not the one they used before. Like a restore, it
// assigns a new ID, but it deletes nothing. It fails if the store is being restored.
func Accept(ctx context.Context, s store.Store) error {
	id, err := Read(ctx, s)
	if err != nil {
		return err
	}
	if id.Restoring() {
		return errors.New("a restore into this store has not finished: run that command again")
	}
	return Replace(ctx, s, id, NewID(Restored))
}

// Replace changes the ID of s, or returns store.ErrReplaced if another command has changed it first. It ignores
// cancellation, so that an interrupted command knows what state it leaves the store in.
func Replace(ctx context.Context, s store.Store, old, next ID) error {
	ctx = context.WithoutCancel(ctx)
	opts := store.PutOptions{CAS: store.Any, TTL: store.Forever}
	return Retry(ctx, func() error {
		_, err := s.Put(old.Pinned(ctx), Key(), []byte(next), opts)
		if errors.Is(err, store.ErrReplaced) { // an earlier attempt may have been applied: write again to confirm it
			_, err = s.Put(next.Pinned(ctx), Key(), []byte(next), opts)
		}
		return err
	})
}

const (
	// maxFailing is how long a command tolerates an unavailable store. It is long enough for nodes that hold
	// data to restart.
	maxFailing = time.Minute
	retryEvery = 500 * time.Millisecond
)

// Retry repeats an idempotent step of a command for up to a minute, while the store is unavailable but not replaced.
func Retry(ctx context.Context, step func() error) error {
	for began := time.Now(); ; {
		err := step()
		temporary := errors.Is(err, store.ErrAmbiguous) ||
			errors.Is(err, store.ErrUnavailable) && !errors.Is(err, store.ErrReplaced)
		if !temporary || time.Since(began) > maxFailing || clock.Sleep(ctx, retryEvery) != nil {
			return err
		}
	}
}
