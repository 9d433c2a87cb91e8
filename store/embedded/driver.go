package embedded

import (
	"context"

	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

func init() {
	remote.RegisterOpener(checkNode, func(
		ctx context.Context, dir string, p *embedding.Peering, opts store.OpenOptions,
	) (store.Conn, error) {
		opened, err := open(ctx, dir, p, opts)
		if err != nil {
			return nil, err // avoid wrapping a nil *nodeStore in a non-nil Conn
		}
		return opened, nil
	})
}
