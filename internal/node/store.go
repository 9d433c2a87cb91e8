package node

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/record/corruption"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
	_ "klatch/store/memory" // every node has these two drivers
	_ "klatch/store/sqlite"
)

// OpenStore opens the configured store without starting a node, creating the store if necessary.
func OpenStore(ctx context.Context, cfg config.Config, logger *zap.Logger) (store.Conn, error) {
	return openStore(ctx, &cfg, store.OpenOptions{Now: now, Logger: logger})
}

// OpenExistingStore is like [OpenStore] but fails if the store does not exist.
func OpenExistingStore(ctx context.Context, cfg config.Config, logger *zap.Logger) (store.Conn, error) {
	return openStore(ctx, &cfg, store.OpenOptions{Now: now, Logger: logger, MustExist: true})
}

// openStore opens the configured store, adding the credentials to opts. The URL scheme selects the driver.
func openStore(ctx context.Context, cfg *config.Config, opts store.OpenOptions) (store.Conn, error) {
	connector, err := store.Parse(cfg.Store)
	if err != nil {
		return nil, fmt.Errorf("%w: store: %w", config.ErrInvalid, err)
	}
	password, err := cfg.ReadStorePassword()
	if err != nil {
		return nil, config.Invalid(err)
	}
	opts.User, opts.Password, opts.SecretFile = cfg.StoreUser, password, cfg.SecretFile
	opened, err := connector.Open(ctx, opts)
	if errors.Is(err, store.ErrInvalid) {
		err = config.Invalid(err)
	}
	return opened, err
}

// wrapStore adds metrics, health probes, encryption and corruption tracking to the open store, and identifies it.
func (n *Node) wrapStore(ctx context.Context) error {
	n.observed = monitor.New(monitor.Options{
		Store:    n.store,
		Probe:    proto.NewKey(proto.DefaultTenant, proto.KindNode, "#probe-"+n.config.Name),
		Pin:      n.pin,
		Now:      now,
		Problems: n.problems,
	})
	confirmed := &confirmedMisses{Store: n.observed, raw: n.store, pin: &n.storePin}
	encrypted := encryption.Store{Store: confirmed, Keys: func() encryption.Keys { return *n.storeKeys.Load() }}
	n.scanStore = &encryption.Store{Store: n.store, Keys: encrypted.Keys}
	n.corrupt = corruption.New(corruption.Options{Store: encrypted, Problems: n.problems, Logger: n.logger})
	n.resources.pushFunc(n.observed.Close)
	n.resources.pushFunc(n.corrupt.Close)
	if found, err := n.identifyStore(ctx); err == nil { // on failure, watchStore retries once the store is up
		n.storeWatch.known = found
		n.storePin.set(found)
		if err := n.checkUsableAtStart(ctx, found.id); errors.Is(err, encryption.ErrNoKey) {
			return config.Invalid(err)
		}
	}
	return nil
}
