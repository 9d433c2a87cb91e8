package node

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/record/corruption"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/identity"
	"klatch/internal/storage/keyregistry"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// storage is the stack of wrappers between a node's services and its store driver.
type storage struct {
	identity *identity.Watcher
	observed *monitor.Store    // adds metrics, the circuit breaker and pins to the driver
	data     *corruption.Store // adds encryption and corruption tracking to observed
	scans    *encryption.Store // adds only encryption to the driver
}

// newStorage wraps the result of openKnownStore. The caller must call close, which does not close conn.
func newStorage(
	cfg *config.Config, conn store.Conn, placeholder bool, keys *storeKeys, problems *health.Problems,
	logger *zap.Logger,
) *storage {
	s := &storage{scans: &encryption.Store{Store: conn, Keys: keys.get}}
	url, flags := storeFlags(cfg)
	_, local := cfg.StoreDir()
	s.identity = identity.NewWatcher(identity.Options{
		Store: conn, Placeholder: placeholder, Local: local, URL: url, Flags: flags,
		History:   identity.History(historyFile(cfg)),
		Reopen:    func(ctx context.Context) (store.Conn, error) { return OpenExistingStore(ctx, *cfg, logger) },
		Refuse:    func(refusal *store.RefusedError) { s.observed.Refuse(refusal) },
		CheckKeys: keys.check,
		Prefetch:  append(keyregistry.Records(cfg.Name), proto.SecretsKey(proto.DefaultTenant)),
		Now:       now, Problems: problems, Logger: logger,
	})
	s.observed = monitor.New(monitor.Options{
		Store:    conn,
		Probe:    proto.NewKey(proto.DefaultTenant, proto.KindNode, "#probe-"+cfg.Name),
		Pin:      s.identity.Pin,
		Now:      now,
		Problems: problems,
	})
	encrypted := encryption.Store{Store: s.identity.ConfirmMisses(s.observed), Keys: keys.get}
	s.data = corruption.New(corruption.Options{Store: encrypted, Problems: problems, Logger: logger})
	return s
}

// identify names the store in meta, and fails if the node lacks one of its keys. Peers get one check interval to
// announce theirs: until a node that starts at the same time has done so, the store lists the keys of its previous run.
func (s *storage) identify(ctx context.Context, meta *proto.NodeMeta) error {
	for began := time.Now(); ; {
		err := s.identity.Start(ctx, meta)
		if err == nil {
			return nil
		}
		temporary := errors.Is(err, keyregistry.ErrPeerKey) && time.Since(began) <= identity.CheckInterval
		if !temporary || clock.Sleep(ctx, identity.RetryInterval) != nil {
			return config.Invalid(err)
		}
	}
}

func (s *storage) close() {
	s.data.Close()
	s.observed.Close()
}
