package backup

import (
	"context"
	"errors"

	"klatch/store"
)

// Accept makes nodes use a store as it is, even if it is empty or not the one that they have known. It gives the store
// a new ID, as a restore does, and deletes nothing. It fails for a store that is being restored or was moved.
func Accept(ctx context.Context, s store.Store) error {
	t, err := newTarget(ctx, s)
	switch {
	case err != nil:
		return err
	case Restoring(t.id):
		return errors.New("a restore or a copy into this store has not finished: run that command again")
	case Moved(t.id):
		return errors.New("the records of this store were moved by klatch store copy: use the new store, or copy them back")
	}
	return t.mark(ctx, restored)
}
