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
	"klatch/internal/admin/agent"
	"klatch/internal/config"
	"klatch/internal/membership/drift"
	"klatch/internal/sessiondb"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// shutdownTimeout is how long a stopping node waits for in-flight requests.
const shutdownTimeout = 10 * time.Second

// lockTimeout is how long requests may wait for a session lock during shutdown. It leaves a request that acquires the
// lock time to finish within shutdownTimeout.
const lockTimeout = shutdownTimeout / 2

// Node is one running member of a cluster. It opens and watches the store, and runs an engine and its servers on it.
type Node struct {
	config   *config.Config
	logger   *zap.Logger
	problems *health.Problems
	servers  Servers
	engine   engine

	// The store, its wrappers, and the components that watch it.
	store     store.Conn
	storeKeys storeKeys
	storage   *storage
	storeDisk storeDisk
	rollbacks *rollbacks
	discovery *discovery
	warm      chan struct{} // closed when warmUp has ended

	agent *agent.Agent

	files   Reloader
	reload  chan struct{} // signals an immediate file reload
	program program

	state     atomic.Uint32 // a proto.NodeState
	leaving   chan bool     // receives leave requests from the API; true means wait for load balancers
	quiet     bool          // suppresses the logs of stop
	intake    closers       // stops the requests and the background tasks
	resources closers       // closes the store and the gossip socket
	stopOnce  sync.Once
	stopped   error
}

// Start starts a node and its servers, which may be nil. If a component fails, Start stops those that have started.
func Start(ctx context.Context, cfg config.Config, servers Servers, release string, logger *zap.Logger) (*Node, error) {
	if servers == nil {
		servers = noServers{}
	}
	if err := Check(&cfg, servers); err != nil {
		return nil, err
	}
	if err := checkDescriptors(); err != nil {
		return nil, err
	}
	if cfg.Now == nil {
		cfg.Now = now
	}
	problems := health.New(logger)
	n := &Node{
		config: &cfg, logger: logger, problems: problems, servers: servers,
		engine: engine{
			config: &cfg, logger: logger, now: cfg.Now, servers: servers, problems: problems,
			incarnation: rand.Uint64() | 1, // never zero
			refused:     make(chan error, 1),
		},
		storeKeys: storeKeys{node: cfg.Name},
		storeDisk: storeDisk{config: &cfg, problems: problems},
		leaving:   make(chan bool, 1), reload: make(chan struct{}, 1), warm: make(chan struct{}),
	}
	n.setState(proto.Joining)
	if err := n.start(ctx, release); err != nil {
		if ctx.Err() != nil && cfg.Peered() { // a requested shutdown; the store may already depend on this node
			n.setState(proto.Draining)
			return nil, cmp.Or(n.stop(context.WithoutCancel(ctx)), err)
		}
		n.quiet = true // the caller reports the error; shutdown logs would obscure it
		_ = n.stop(ctx)
		return nil, err
	}
	return n, nil
}

func (n *Node) start(ctx context.Context, release string) (err error) {
	if err := n.storeKeys.load(n.config.StoreKeyFile, &n.files); err != nil {
		return err
	}
	// The embedded store needs the secret, and waiting for it after binding would leave clients hanging. Other stores
	// are opened first, because their errors are clearer.
	if n.config.Peered() {
		if n.engine.secrets, n.engine.keeper, err = loadSecrets(ctx, n.config, n.logger); err != nil {
			return err
		}
	}
	var tasks sync.WaitGroup
	background, cancel := context.WithCancel(context.Background())
	n.intake.pushFunc(func() {
		cancel()
		tasks.Wait()
	})
	n.intake.push(n.servers.Shutdown)
	if err := n.servers.Bind(n, n.config, &n.files, n.logger); err != nil {
		return err
	}
	if err := n.openSocket(); err != nil {
		return err
	}
	opts := store.OpenOptions{Now: now, Logger: n.logger}
	conn, placeholder, err := openKnownStore(ctx, n.config, n.peering(), opts)
	if err != nil {
		return err
	}
	n.store = conn
	n.storeKeys.store = conn
	n.resources.pushCloser(n.store.Close)
	if n.engine.secrets == nil {
		if n.engine.secrets, n.engine.keeper, err = loadSecrets(ctx, n.config, n.logger); err != nil {
			return err
		}
	}
	n.storage = newStorage(n.config, conn, placeholder, &n.storeKeys, n.problems, n.logger)
	n.resources.pushFunc(n.storage.close)
	if err := n.storage.identify(ctx, &n.engine.meta); err != nil {
		return err
	}
	n.discovery = newDiscovery(n.config, n.storage, n.logger)
	if n.config.SecretInStore() {
		n.engine.keeper = n.discovery.stored
		n.engine.secrets = n.discovery.firstSecrets(ctx, n.engine.secrets)
	}
	if err := n.startEngine(ctx, release); err != nil {
		return err
	}
	n.intake.push(n.interruptWaiters)
	n.discovery.awaitRegistration(ctx, n.engine.liveness.Ready())
	n.rollbacks = newRollbacks(&n.engine, n.storage.observed)
	members := Membership{Cluster: n.engine.cluster, Keys: n.engine.keys, store: n.store}
	if err := n.servers.Serve(members); err != nil {
		return err
	}
	n.logServing()
	n.startTasks(background, &tasks)
	n.discovery.awaitPeers(ctx, n.engine.liveness.Ready())
	return nil
}

// startEngine starts the engine on the node's store.
func (n *Node) startEngine(ctx context.Context, release string) error {
	e := &n.engine
	settings := drift.Settings(n.config.ClusterWide())
	e.meta = proto.NodeMeta{
		Application: n.config.Application, Release: release, State: proto.Joining,
		HTTP: n.servers.Address("http"), Admin: n.servers.Address("admin"),
		StoreID: e.meta.StoreID, Store: e.meta.Store, Settings: settings.Digest(),
	}
	e.dataStore = n.storage.data
	e.scanStore = n.storage.scans
	e.nodeStore = n.store
	e.down = n.storage.observed.Down
	e.paused = n.storage.observed.Refuses
	e.sameStore = n.storage.identity.Holds
	if peered, ok := n.store.(store.Peered); ok {
		e.voters, e.restarting = peered.Voters, peered.Restarting
	}
	e.register = func(mux *cluster.Mux) {
		settings.Register(mux)
		cluster.Handle(mux, storeReportMethod, n.storeReport)
		n.agent = newAgent(n)
		n.agent.Register(mux)
	}
	return e.start(ctx)
}

// startTasks starts the background tasks, which run until ctx is done.
func (n *Node) startTasks(ctx context.Context, tasks *sync.WaitGroup) {
	e := &n.engine
	for _, task := range []func(context.Context){
		func(ctx context.Context) { n.files.watch(ctx, n.reload, n.logger) },
		func(ctx context.Context) { n.discovery.followSecrets(ctx, e.keys) },
		func(ctx context.Context) { n.discovery.tryRegisteredNodes(ctx, e.cluster, e.liveness.Ready()) },
		func(ctx context.Context) { watchDescriptors(ctx, n.problems) },
		n.agent.Run,
		func(ctx context.Context) { watchDurability(ctx, n.store, n.problems, e.receiver().RaiseBarrier) },
		n.rollbacks.monitor.Run,
		n.rollbacks.expireWarning,
		n.storeDisk.watch,
		n.watchStore,
		n.watchCluster,
		func(ctx context.Context) { drift.Settings(n.config.ClusterWide()).Watch(ctx, e.cluster, n.problems) },
		func(ctx context.Context) { n.storage.observed.Compare(ctx, storePeers{e.cluster}) },
		func(ctx context.Context) { n.storage.observed.WatchCPU(ctx, n.servers.Waiting) },
		n.warmUp,
		n.becomeReady,
	} {
		tasks.Go(func() { task(ctx) })
	}
}

// watchStore checks the identity of the store, once the store and the peers can be asked.
func (n *Node) watchStore(ctx context.Context) {
	if await(ctx, n.storage.observed.Up()) && await(ctx, n.engine.cluster.Searched()) {
		n.storage.identity.Run(ctx, n.engine.cluster, n.rollbacks)
	}
}

// warmUp fills the near cache once the peers are known, and then closes n.warm.
func (n *Node) warmUp(ctx context.Context) {
	defer close(n.warm)
	if n.engine.replicates() && await(ctx, n.engine.cluster.Searched()) && await(ctx, n.discovery.tried) {
		n.engine.warmer.run(ctx)
	}
}

// becomeReady marks the node ready once it has tried to join the cluster, reached the store, loaded the live nodes and
// the tenants, confirmed that its peers use the same store, and warmed up. If the cluster rejects the node, Run returns
// an error.
func (n *Node) becomeReady(ctx context.Context) {
	e := &n.engine
	for _, done := range []<-chan struct{}{
		e.cluster.Searched(), n.storage.observed.Up(), e.liveness.Ready(), e.tenants.Loaded(),
		n.storage.identity.Agreed(), n.discovery.tried, n.warm,
	} {
		if !await(ctx, done) {
			return
		}
		// A stored secret may differ for a moment: the seed may not have read it yet, or still use the previous store.
		if file, err := n.config.SecretPath(), e.cluster.Refused(); err != nil && file != "" {
			e.refuse(fmt.Errorf("%w: copy the secret file from there to %s, or do not join that cluster. "+
				"If that node has no secret file, omit --secret-file", err, file))
			return
		}
	}
	networked := n.config.Gossip != "" && config.StoreServers(n.config.Store) != nil
	if networked && !n.storage.identity.AwaitFormerNodes(ctx, e.roster) {
		return
	}
	n.checkCluster()
	if n.state.CompareAndSwap(uint32(proto.Joining), uint32(proto.Ready)) {
		e.cluster.SetState(proto.Ready)
		if n.Draining() { // draining began concurrently
			e.cluster.SetState(proto.Draining)
			return
		}
		n.logger.Info("ready")
	}
}

// await blocks until done is closed. It returns false if ctx ends first.
func await(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// StoreReplaced returns a channel that is closed when a different, working store has replaced the node's. All in-memory
// state belongs to the old store, so the caller must stop this node and start a new one.
func (n *Node) StoreReplaced() <-chan struct{} { return n.storage.identity.Replaced() }

// Address returns the bound host:port for a setting, either gossip or an HTTP listener such as admin. Port 0 is
// resolved to the actual port. It returns "" if there is no such listener.
func (n *Node) Address(setting string) string {
	if setting == "gossip" && n.engine.socket != nil {
		return n.engine.socket.Address()
	}
	return n.servers.Address(setting)
}

// Sessions returns the sessions of the default tenant.
func (n *Node) Sessions() *sessiondb.Manager { return n.engine.sessions }

// StoreLost reports whether the cluster's store is missing or empty.
func (n *Node) StoreLost() bool { return n.storage.identity.Lost() }

// Name implements agent.Node.
func (n *Node) Name() string { return n.config.Name }

// DescribeStore implements agent.Node.
func (n *Node) DescribeStore(ctx context.Context) string {
	if described, ok := n.store.(store.Describer); ok {
		return described.Describe(ctx)
	}
	return ""
}

// Drain implements agent.Node. It makes Run drain the node and return.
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
	case err := <-n.engine.refused:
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
	for _, l := range n.config.ClientListeners() {
		fields = append(fields, zap.String(l.Key, n.Address(l.Key)))
	}
	n.logger.Info("serving", append(fields,
		zap.String("gossip", cmp.Or(n.Address("gossip"), "off")), zap.String("store", store.Redact(n.config.Store)))...)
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
		logger := n.logger
		if n.quiet {
			logger = zap.NewNop()
		}
		err := errors.Join(
			n.intake.close(ctx),
			n.engine.leave(logger),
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

// interruptWaiters cancels requests that would delay shutdown: event streams immediately, and session lock
// waits after lockTimeout.
func (n *Node) interruptWaiters(ctx context.Context) error {
	n.engine.events.Close()
	timer := time.AfterFunc(lockTimeout, n.engine.sessions.Locker().StopWaiting)
	context.AfterFunc(ctx, func() { timer.Stop() })
	return nil
}
