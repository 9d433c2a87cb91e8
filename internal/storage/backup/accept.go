package backup

import (
	"context"
	"errors"

	"klatch/internal/storage/identity"
	"klatch/store"
)

// Accept makes nodes adopt a store as is, even if it is empty or not the one they used before. Like a restore, it
// assigns a new store ID, but it deletes nothing. It fails if the store is being restored.
func Accept(ctx context.Context, s store.Store) error {
	t, err := newTarget(ctx, s)
	if err != nil {
		return err
	}
	if t.id.Restoring() {
		return errors.New("a restore into this store has not finished: run that command again")
	}
	return t.mark(ctx, identity.Restored)
}
