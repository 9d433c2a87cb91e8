package backup

import (
	"context"
	"errors"

	"klatch/store"
)

// Accept makes nodes adopt a store as is, even if it is empty or not the one they used before. Like a restore, it
// assigns a new store ID, but it deletes nothing. It fails if the store is being restored.
func Accept(ctx context.Context, s store.Store) error {
	t, err := newTarget(ctx, s)
	if err != nil {
		return err
	}
	if Restoring(t.id) {
		return errors.New("a restore into this store has not finished: run that command again")
	}
	return t.mark(ctx, restored)
}
