package backup

import (
	"context"
	"errors"

	"klatch/store"
)

// Accept makes nodes adopt a store as is, even if it is empty or not the one they used before. Like a restore, it
// assigns a new store ID, but it deletes nothing. It fails if the store is being restored or has been moved.
func Accept(ctx context.Context, s store.Store) error {
	t, err := newTarget(ctx, s)
	switch {
	case err != nil:
		return err
	case Restoring(t.id):
		return errors.New("a restore or a copy into this store has not finished: run that command again")
	case Moved(t.id):
		return errors.New("the records of this store were moved by klatch store copy: use the new store, " +
			"or copy them back")
	}
	return t.mark(ctx, restored)
}
