package node

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyregistry"
	"klatch/internal/membership/liveness"
	"klatch/internal/record/corruption"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// storage is the stack of wrappers between a node's services and its store driver.
type storage struct {
	driver   store.Conn
	keys     *storeKeys
	identity *identity.Watcher
	observed *monitor.Store    // adds metrics, the circuit breaker and pins to the driver
	data     *corruption.Store // adds encryption and corruption tracking to observed
	scans    *encryption.Store // adds only encryption to the driver

	// rounds lets the periodic checks of the store share a batch of reads and a group commit. Each node has its own, so
	// that one node detects a rollback and notifies the others, rather than each reporting it as a new event.
	rounds clock.Rounds

	liveness atomic.Pointer[liveness.Monitor] // set before the node serves requests
}

// openStorage opens the store, wraps it, and names it in meta.
func (n *Node) openStorage(ctx context.Context, keys *storeKeys, meta *proto.NodeMeta) error {
	opts := store.OpenOptions{Now: n.now, Logger: n.logger, Problems: n.problems}
	opts.Clocks = func() (earliest, latest time.Time) {
		present := n.skew.Now()
		return present.Earliest, present.Latest
	}
	conn, placeholder, err := openKnownStore(ctx, n.config, n.peering(), opts)
	if err != nil {
		return err
	}
	n.onStop.resources.pushCloser(conn.Close)
	if !n.config.Peered() { // see start
		if err := n.loadSecrets(ctx); err != nil {
			return err
		}
	}
	keys.store = conn
	n.storage = newStorage(n.config, conn, placeholder, keys, n.problems, n.logger)
	n.onStop.handover.push(n.handOver)
	n.onStop.resources.pushFunc(n.storage.close)
	return n.storage.identify(ctx, meta)
}

// newStorage wraps the result of openKnownStore. The caller must call close, which does not close conn.
func newStorage(
	cfg *config.Config, conn store.Conn, placeholder bool, keys *storeKeys, problems *health.Problems,
	logger *zap.Logger,
) *storage {
	s := &storage{driver: conn, keys: keys, scans: &encryption.Store{Store: conn, Keys: keys.get}}
	s.rounds = clock.NewRounds(monitor.HeartbeatInterval)
	location := LocateStore(cfg)
	_, local := cfg.StoreDir()
	s.identity = identity.NewWatcher(identity.Options{
		Store: conn, Placeholder: placeholder, Local: local, URL: location.URL, Flags: location.ShellFlags(),
		History:   identity.History(historyFile(cfg)),
		Reopen:    func(ctx context.Context) (store.Conn, error) { return OpenExistingStore(ctx, *cfg, logger) },
		Refuse:    func(refusal *store.RefusedError) { s.observed.Refuse(refusal) },
		CheckKeys: keys.check,
		Prefetch:  append(keyregistry.Records(cfg.Name), proto.SecretsKey(proto.DefaultTenant)),
		Rounds:    s.rounds,
		Now:       cfg.Now, Problems: problems, Logger: logger,
	})
	s.observed = monitor.New(monitor.Options{
		Store:    conn,
		Probe:    proto.NewKey(proto.DefaultTenant, proto.KindNode, "#probe-"+cfg.Name),
		Pin:      s.pin,
		Now:      cfg.Now,
		Problems: problems,
	})
	encrypted := encryption.Store{Store: s.identity.ConfirmMisses(s.observed), Keys: keys.get}
	s.data = corruption.New(corruption.Options{Store: encrypted, Problems: problems, Logger: logger})
	return s
}

// pin implements monitor.Options.Pin. Every write of the services passes here, so none is hidden from the peers.
func (s *storage) pin(ctx context.Context) (store.Pin, error) {
	pin, err := s.identity.Pin(ctx)
	if m := s.liveness.Load(); m != nil && err == nil {
		err = m.EnsureRegistered(ctx)
	}
	return pin, err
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

// isRegistered implements trust.Options.Registered.
func (s *storage) isRegistered(ctx context.Context, peer proto.Sender) (bool, error) {
	return liveness.Registered(ctx, s.driver, peer)
}

// voters returns the voting members of an embedded store. Other stores have none.
func (s *storage) voters() []string {
	if embedded, ok := s.driver.(store.Peered); ok {
		return embedded.Voters()
	}
	return nil
}

// restarting implements keyring.Options.Restarting.
func (s *storage) restarting() bool {
	embedded, ok := s.driver.(store.Peered)
	return ok && embedded.Restarting()
}

func (s *storage) close() {
	s.data.Close()
	s.observed.Close()
}
