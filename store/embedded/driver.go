package embedded

import (
	"context"

	"klatch/store"
	"klatch/store/internal/remote"
)

func init() {
	remote.RegisterOpener(func(ctx context.Context, dir string, opts store.OpenOptions) (store.Conn, error) {
		opened, err := open(ctx, dir, opts)
		if err != nil {
			return nil, err // avoid wrapping a nil *Store in a non-nil Conn
		}
		return opened, nil
	})
}
