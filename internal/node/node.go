package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/membership/keyring"
	"klatch/internal/record/corruption"
	"klatch/internal/session"
	"klatch/internal/storage/backup"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/monitor"
	"klatch/internal/sys/secret"
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/logtail"
	"klatch/internal/telemetry/vitals"
	"klatch/proto"
	"klatch/store"
)

// shutdownTimeout is how long a stopping node waits for in-flight requests.
const shutdownTimeout = 10 * time.Second

// lockTimeout is how long requests may wait for a session lock during shutdown. It leaves a request that acquires the
// lock time to finish within shutdownTimeout.
const lockTimeout = shutdownTimeout / 2

// Node is one running member of a cluster.
type Node struct {
	config config.Config
	logger *zap.Logger
	tail   *logtail.Ring // recent log lines

	problems   *health.Problems
	socket     *cluster.Socket                  // nil without a gossip address
	rotation   atomic.Pointer[keyring.Rotation] // engine.keys, for the store, which opens first
	store      store.Conn
	storeKeys  atomic.Pointer[encryption.Keys]
	observed   *monitor.Store
	corrupt    *corruption.Store // wraps observed and adds encryption
	disk       storeDisk
	storeWatch storeWatch
	rollbacks  rollbacks
	backups    *backup.Schedule // nil without backup.dir
	storePin   storePin
	engine
	servers Servers
	program program
	files   Reloader
	reload  chan struct{} // signals an immediate file reload
	vitals  *vitals.Recorder
	// sessionCount is the number of stored sessions. It is nil if another node does the counting or the store cannot
	// count.
	sessionCount atomic.Pointer[int]

	state   atomic.Uint32 // a proto.NodeState
	leaving chan bool     // receives leave requests from the API; true means wait for load balancers
	refused chan error    // receives an error if the cluster rejects this node
	serving sync.WaitGroup

	intake    closers // stops the requests and the background tasks
	resources closers // closes the store and the gossip socket
	stopOnce  sync.Once
	stopped   error
}

// Start starts a node and its servers, which may be nil. If a component fails, Start stops those that have started.
func Start(ctx context.Context, cfg config.Config, servers Servers, release string, logger *zap.Logger) (*Node, error) {
	if servers == nil {
		servers = noServers{}
	}
	inheritMissingSecret(ctx, &cfg, logger)
	if err := Check(&cfg, servers); err != nil {
		return nil, err
	}
	if err := checkDescriptors(); err != nil {
		return nil, err
	}
	tail := logtail.New()
	logger = tail.Tee(logger)
	n := &Node{
		config: cfg, servers: servers, logger: logger, tail: tail,
		problems: health.New(logger), storeWatch: newStoreWatch(),
		leaving: make(chan bool, 1), reload: make(chan struct{}, 1), refused: make(chan error, 1),
	}
	n.vitals = vitals.New(n.counts, now)
	n.setState(proto.Joining)
	if err := n.start(ctx, release); err != nil {
		if ctx.Err() != nil && cfg.Peered() { // a requested shutdown; the store may already depend on this node
			n.setState(proto.Draining)
			return nil, cmp.Or(n.stop(context.WithoutCancel(ctx)), err)
		}
		n.logger = zap.NewNop() // the caller reports the error; shutdown logs would obscure it
		_ = n.stop(ctx)
		return nil, err
	}
	return n, nil
}

func (n *Node) start(ctx context.Context, release string) error {
	if err := n.watchStoreKeys(); err != nil {
		return err
	}
	var secrets []secret.Secret
	var keeper keyring.Keeper
	var err error
	// The embedded store needs the secret, and waiting for it after binding would leave clients hanging. Other stores
	// are opened first, because their errors are clearer.
	if n.config.Peered() {
		if secrets, keeper, err = loadSecrets(ctx, &n.config, n.logger); err != nil {
			return err
		}
	}
	background, cancel := context.WithCancel(context.Background())
	n.intake.pushFunc(func() {
		cancel()
		n.serving.Wait()
	})
	n.intake.push(n.servers.Shutdown)
	if err := n.servers.Bind(n, &n.config, &n.files, n.logger); err != nil {
		return err
	}
	if err := n.openSocket(); err != nil {
		return err
	}
	if n.store, err = n.openNodeStore(ctx, store.OpenOptions{
		Now: now, Logger: n.logger, Peering: n.peering(secrets),
	}); err != nil {
		return err
	}
	n.resources.pushCloser(n.store.Close)
	if secrets == nil {
		if err := inheritSecret(ctx, &n.config, n.store, n.logger); err != nil {
			return err
		}
		if secrets, keeper, err = loadSecrets(ctx, &n.config, n.logger); err != nil {
			return err
		}
	}
	if err := n.scheduleBackups(); err != nil {
		return err
	}
	if err := n.wrapStore(ctx); err != nil {
		return err
	}
	if err := n.engine.start(ctx, engineOptions{
		config:      &n.config,
		incarnation: rand.Uint64() | 1, // never zero
		secrets:     secrets,
		keeper:      keeper,
		meta: proto.NodeMeta{
			Application: n.config.Application,
			Release:     release, HTTP: n.servers.Address("http"), Admin: n.servers.Address("admin"),
			State:   proto.Joining,
			StoreID: n.storeWatch.known.id, Store: n.storeWatch.known.url,
		},
		store:      n.corrupt,
		records:    n.store,
		down:       n.observed.Down,
		voters:     n.voters,
		restarting: n.storeRestarting,
		socket:     n.socket,
		transport:  n.config.Transport,
		paused:     n.observed.Refuses,
		sameStore:  n.storePin.holds,
		now:        now,
		problems:   n.problems,
		refuse:     n.refuse,
		servers:    n.servers,
		register: func(mux *cluster.Mux) {
			cluster.Handle(mux, storeReportMethod, n.storeReport)
			n.responder().Register(mux)
			n.tail.Register(mux)
		},
		logger: n.logger,
	}); err != nil {
		return err
	}
	n.intake.push(n.interruptWaiters)
	n.rotation.Store(n.keys)
	n.awaitRegistration(ctx)
	n.rollbacks.Monitor = n.newRollbackMonitor()
	members := Membership{Cluster: n.cluster, Keys: n.keys, Checker: n.checker, store: n.store}
	if err := n.servers.Serve(members); err != nil {
		return err
	}
	n.logServing()
	n.becomeReady(background)
	return nil
}

// becomeReady starts the background monitors and marks the node ready once it has tried to join the cluster, reached
// the store, loaded the live nodes and the tenants, and confirmed that its peers use the same store. It does not block.
// If the cluster rejects the node, Run returns an error.
func (n *Node) becomeReady(ctx context.Context) {
	n.serving.Go(func() { n.files.run(ctx, n.reload, n.logger) })
	n.serving.Go(func() { watchDescriptors(ctx, n.problems) })
	n.serving.Go(func() { n.vitals.Run(ctx) })
	n.serving.Go(func() { n.watchDurability(ctx) })
	n.serving.Go(func() { n.rollbacks.Run(ctx) })
	n.serving.Go(func() { n.expireRollbackWarning(ctx) })
	n.serving.Go(func() { n.countSessions(ctx) })
	if n.backups != nil {
		n.serving.Go(func() { n.backups.Run(ctx) })
	}
	n.serving.Go(func() { n.disk.watch(ctx, &n.config, n.problems) })
	n.serving.Go(func() { n.watchStore(ctx) })
	n.serving.Go(func() { n.watchCluster(ctx) })
	n.serving.Go(func() { n.observed.Compare(ctx, storePeers{n.cluster}) })
	n.serving.Go(func() {
		for _, done := range []<-chan struct{}{
			n.cluster.Searched(), n.observed.Up(), n.liveness.Ready(), n.tenants.Loaded(), n.storeWatch.agreed,
		} {
			select {
			case <-done:
			case <-ctx.Done():
				return
			}
			if err := n.cluster.Refused(); err != nil {
				n.refuse(fmt.Errorf("%w: copy the secret file from there to %s, or do not join that cluster",
					err, n.config.SecretPath()))
				return
			}
		}
		n.checkCluster()
		if n.state.CompareAndSwap(uint32(proto.Joining), uint32(proto.Ready)) {
			n.cluster.SetState(proto.Ready)
			if s := proto.NodeState(n.state.Load()); s != proto.Ready { // draining began concurrently
				n.cluster.SetState(s)
				return
			}
			n.logger.Info("ready")
		}
	})
}

// refuse makes Run return err, the reason why the cluster rejected this node.
func (n *Node) refuse(err error) {
	select {
	case n.refused <- err:
	default: // already stopping
	}
}

// Address returns the bound host:port for a setting, either gossip or an HTTP listener such as admin. Port 0 is
// resolved to the actual port. It returns "" if there is no such listener.
func (n *Node) Address(setting string) string {
	if setting == "gossip" && n.socket != nil {
		return n.socket.Address()
	}
	return n.servers.Address(setting)
}

// Sessions returns the sessions of the default tenant.
func (n *Node) Sessions() *session.Manager { return n.sessions }

// Name implements api.Node.
func (n *Node) Name() string { return n.config.Name }

// DescribeStore implements api.Node.
func (n *Node) DescribeStore(ctx context.Context) string {
	if described, ok := n.store.(store.Describer); ok {
		return described.Describe(ctx)
	}
	return ""
}

// Drain implements api.Node. It makes Run drain the node and return.
func (n *Node) Drain(waitForBalancers bool) {
	select {
	case n.leaving <- waitForBalancers:
	default: // already leaving
	}
}

// Run serves until ctx is done or a leave is requested through the API, then drains and stops the node. It returns an
// error if the cluster rejects the node or a component fails to stop.
func (n *Node) Run(ctx context.Context) error {
	waitForBalancers := true
	select {
	case <-ctx.Done():
	case waitForBalancers = <-n.leaving:
	case err := <-n.refused:
		return errors.Join(err, n.stop(context.WithoutCancel(ctx)))
	}
	n.BeginDrain()
	if waitForBalancers && n.config.DrainGrace > 0 {
		n.logger.Info("draining: failing /readyz and serving until the grace period ends",
			zap.Stringer("grace", n.config.DrainGrace))
		select {
		case <-time.After(n.config.DrainGrace):
		case <-n.leaving: // a second leave request skips the grace period
		}
	}
	return n.stop(context.WithoutCancel(ctx))
}

func (n *Node) setState(s proto.NodeState) { n.state.Store(uint32(s)) }

// Draining reports whether the node has begun its graceful shutdown.
func (n *Node) Draining() bool { return proto.NodeState(n.state.Load()) == proto.Draining }

func (n *Node) logServing() {
	var fields []zap.Field
	for _, key := range []string{"http", "admin", "app", "proxy"} {
		fields = append(fields, zap.String(key, n.Address(key)))
	}
	n.logger.Info("serving", append(fields, zap.String("redis", n.config.Redis),
		zap.String("gossip", n.config.Gossip), zap.String("store", store.Redact(n.config.Store)))...)
	for _, value := range n.config.Insecure {
		n.logger.Warn("--insecure=" + value + ": " + config.InsecureRisk(value))
	}
}

// stop shuts the node down. The order is what makes a graceful shutdown lossless: requests finish before the services
// flush their writes, the last write precedes the handover of the store, and the handover needs gossip.
func (n *Node) stop(ctx context.Context) error {
	n.stopOnce.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
		defer cancel()
		err := errors.Join(
			n.intake.close(ctx),
			n.leave(n.logger),
			n.handOver(ctx),
			n.engine.close(),
			n.resources.close(ctx),
		)
		if err != nil {
			n.stopped = fmt.Errorf("stopping: %w", err)
		}
	})
	return n.stopped
}

// interruptWaiters cancels requests that would delay shutdown: event streams immediately, and session lock waits after
// lockTimeout.
func (n *Node) interruptWaiters(ctx context.Context) error {
	n.events.Close()
	timer := time.AfterFunc(lockTimeout, n.sessions.Locker().StopWaiting)
	context.AfterFunc(ctx, func() { timer.Stop() })
	return nil
}
