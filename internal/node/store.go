package node

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/store"
	_ "klatch/store/memory" // every node has these two drivers
	_ "klatch/store/sqlite"
)

// OpenStore opens the store of a node without the node. If there is no store, it creates one.
func OpenStore(ctx context.Context, cfg config.Config, logger *zap.Logger) (store.Conn, error) {
	return openStore(ctx, &cfg, store.OpenOptions{Now: now, Logger: logger})
}

// OpenExistingStore is like [OpenStore], and fails if there is no store.
func OpenExistingStore(ctx context.Context, cfg config.Config, logger *zap.Logger) (store.Conn, error) {
	return openStore(ctx, &cfg, store.OpenOptions{Now: now, Logger: logger, MustExist: true})
}

// openStore opens the store that the configuration names. The scheme of its URL selects the driver. openStore adds the user and the
// password to the options.
func openStore(ctx context.Context, cfg *config.Config, opts store.OpenOptions) (store.Conn, error) {
	connector, err := store.Parse(cfg.Store)
	if err != nil {
		return nil, fmt.Errorf("%w: store: %w", config.ErrInvalid, err)
	}
	password, err := cfg.ReadStorePassword()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", config.ErrInvalid, err)
	}
	opts.User, opts.Password, opts.SecretFile = cfg.StoreUser, password, cfg.SecretFile
	opened, err := connector.Open(ctx, opts)
	if errors.Is(err, store.ErrInvalid) {
		err = fmt.Errorf("%w: %w", config.ErrInvalid, err)
	}
	return opened, err
}
