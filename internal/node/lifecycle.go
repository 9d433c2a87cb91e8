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

	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// A node starts from the bottom up, so that each step can use all earlier ones:
//
//  1. Bind the addresses. A port in use is then reported before any wait for the store.
//  2. Open the store, wrap it, and check that it is the right one.
//  3. Create the cluster, whose secret may come from the store. It has no members yet.
//  4. Start the services and the modules, on the store and the cluster.
//  5. Join: register in the store, and let the peers in, now that their messages have handlers.
//  6. Serve requests, and start the background tasks. One of them, becomeReady, tells the load balancers.
//
// It stops in another order than the reverse, because no write may be lost or go unannounced:
//
//  1. Report not ready. If the stop is planned, keep serving until the load balancers have noticed, and until the
//     application caches' values are safe: at the peers, or else in the store.
//  2. Finish the requests in flight, and end the background tasks.
//  3. Close the services. They release their locks, for which they need the store and the peers.
//  4. Leave the cluster. After that, a write would invalidate no peer's cache.
//  5. Hand over this node's share of an embedded store, which must follow the last write.
//  6. Close the store and the gossip socket.
//
// Each component adds its own end to one of these phases once it has started. So a start that fails halfway, a planned
// stop, and a node that the cluster rejects all end in the same function, stop.

const (
	// shutdownTimeout is how long a stopping node waits for in-flight requests.
	shutdownTimeout = 10 * time.Second
	// lockTimeout is how long requests may wait for a session lock during shutdown. It leaves a request that acquires
	// the lock time to finish within shutdownTimeout.
	lockTimeout = shutdownTimeout / 2
)

// errToldToLeave is the result of [Node.Err] after [Node.Drain].
var errToldToLeave = errors.New("an operator has told this node to leave the cluster")

// lifecycle tracks a node from Start until it has stopped.
type lifecycle struct {
	state  atomic.Uint32                                                         // a proto.NodeState
	onStop struct{ requests, services, membership, handover, resources closers } // phases 2 to 6

	// Three things end a node.
	quit    context.CancelFunc // its owner
	leaving chan bool          // an operator; true means wait for the load balancers
	failure chan error         // the node itself

	stopping atomic.Bool
	done     chan struct{} // closed when the node has stopped, and the fields below are set
	cause    error         // see Err
	result   error         // see Run

	stopReports stopReports
}

// Start starts a node and its servers, which may be nil. ctx bounds only the start. If a component fails, Start stops
// those that have started. Otherwise the caller must call Run or Close.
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
	n := &Node{
		instance: instance{
			config: &cfg, now: cfg.Now, skew: clock.NewSkew(cfg.Now), logger: logger, problems: health.New(logger),
			self: proto.Sender{Node: cfg.Name, Incarnation: rand.Uint64() | 1}, // never zero

			servesAPI: cfg.HTTP != "" || (cfg.Application && servers != noServers{}),
		},
		servers:   servers,
		reload:    make(chan struct{}, 1),
		warm:      make(chan struct{}),
		lifecycle: lifecycle{leaving: make(chan bool, 1), failure: make(chan error, 1), done: make(chan struct{})},
	}
	var wanted context.Context
	wanted, n.quit = context.WithCancel(context.Background())
	n.setState(proto.Joining)
	if err := n.start(ctx, release); err != nil {
		defer close(n.done)
		if ctx.Err() != nil && cfg.Peered() { // a requested shutdown; the store may already depend on this node
			n.setState(proto.Draining)
			return nil, cmp.Or(n.stop(), err)
		}
		_ = n.stop() // its errors would obscure the cause
		return nil, err
	}
	go n.supervise(wanted)
	return n, nil
}

func (n *Node) start(ctx context.Context, release string) error {
	keys := &storeKeys{node: n.config.Name, checked: make(chan struct{})}
	if err := keys.load(n.config, &n.files); err != nil {
		return err
	}
	// The embedded store needs the secret, and waiting for it after binding would leave clients hanging. Other stores
	// are opened first, because their errors are clearer.
	if n.config.Peered() {
		if err := n.loadSecrets(ctx); err != nil {
			return err
		}
	}
	var tasks sync.WaitGroup
	background, cancel := context.WithCancel(context.Background())
	n.onStop.requests.pushFunc(func() {
		cancel()
		tasks.Wait()
	})

	if err := n.bind(); err != nil {
		return err
	}
	n.loadSettings()
	meta := &proto.NodeMeta{ // the store and the modules add to it
		Application: n.config.Application || n.config.Transient,
		Release:     release, Settings: n.settings.Load().Digest(),
		HTTP: n.servers.Address("http"), Admin: n.servers.Address("admin"),
	}
	if err := n.openStorage(ctx, keys, meta); err != nil {
		return err
	}
	if err := n.createCluster(ctx); err != nil {
		return err
	}
	if err := n.startServices(meta); err != nil {
		return err
	}
	if err := n.join(ctx); err != nil {
		return err
	}
	return n.serve(ctx, func(task func(context.Context)) {
		tasks.Go(func() { task(background) })
	})
}

// bind binds the addresses for clients and for peers.
func (n *Node) bind() error {
	n.onStop.requests.push(n.servers.Shutdown)
	if err := n.servers.Bind(n, n.config, &n.files, n.logger); err != nil {
		return err
	}
	return n.openSocket()
}

// serve lets the servers accept requests, and passes each background task to spawn.
func (n *Node) serve(ctx context.Context, spawn func(task func(context.Context))) error {
	n.rollbacks = newRollbacks(n.services)
	n.storeDisk = storeDisk{config: n.config, problems: n.problems}
	n.onStop.requests.push(n.interruptWaiters)
	if err := n.servers.Serve(Membership{Cluster: n.cluster, Keys: n.keys, store: n.storage.driver}); err != nil {
		return err
	}
	n.logServing()
	spawn(func(ctx context.Context) { n.files.watch(ctx, n.reload, n.problems, n.logger) })
	spawn(func(ctx context.Context) { n.discovery.followSecrets(ctx, n.keys) })
	spawn(func(ctx context.Context) { n.discovery.tryRegisteredNodes(ctx, n.cluster, n.liveness.Ready()) })
	spawn(func(ctx context.Context) { watchDescriptors(ctx, n.problems) })
	spawn(n.roll.Run)
	spawn(n.agent.Run)
	spawn(n.parts.Timeline.Run)
	spawn(func(ctx context.Context) { watchDurability(ctx, n.storage.driver, n.problems, n.services.raiseBarrier) })
	spawn(n.rollbacks.monitor.Run)
	spawn(n.rollbacks.replays.run)
	spawn(n.storeDisk.watch)
	spawn(n.yieldMemory)
	spawn(n.appCaches.Run)
	spawn(n.watchStore)
	spawn(n.watchCluster)
	spawn(func(ctx context.Context) { n.watchSecret(ctx, n.problems) })
	spawn(func(ctx context.Context) { n.settings.Watch(ctx, n.cluster, n.problems) })
	spawn(func(ctx context.Context) { n.storage.observed.Compare(ctx, storePeers{n.cluster}) })
	spawn(n.storage.observed.WatchCPU)
	spawn(n.resumeSweeps)
	spawn(n.warmUp)
	spawn(n.becomeReady)
	spawn(n.explainShardWait)
	n.discovery.awaitPeers(ctx, n.liveness.Ready())
	return nil
}

// watchStore checks the identity of the store, once the store and the peers can be asked.
func (n *Node) watchStore(ctx context.Context) {
	if await(ctx, n.storage.observed.Up()) && await(ctx, n.cluster.SeedsTried()) {
		n.storage.identity.Run(ctx, n.cluster, n.rollbacks)
	}
}

// warmUp fills the near cache once the peers are known, and then closes n.warm.
func (n *Node) warmUp(ctx context.Context) {
	defer close(n.warm)
	if !await(ctx, n.cluster.SeedsTried()) || !await(ctx, n.discovery.tried) {
		return
	}
	var copying sync.WaitGroup
	copying.Go(func() { n.copyJournal(ctx) })
	defer copying.Wait()
	if n.replicates() {
		n.warmer().run(ctx, copying.Wait)
	}
}

// becomeReady marks the node ready once it has tried to join the cluster, reached the store, loaded the live nodes and
// the tenants, confirmed that its peers use the same store and keys, and warmed up.
func (n *Node) becomeReady(ctx context.Context) {
	for _, done := range []<-chan struct{}{
		n.cluster.SeedsTried(), n.storage.observed.Up(), n.liveness.Ready(), n.tenants.Loaded(),
		n.storage.identity.Agreed(), n.storage.keys.checked, n.discovery.tried, n.roll.Called(), n.warm,
	} {
		if !await(ctx, done) {
			return
		}
		// A stored secret may differ for a moment: the seed may not have read it yet, or still use the previous store.
		if file, err := n.config.SecretPath(), n.cluster.Refused(); err != nil && file != "" {
			n.fail(fmt.Errorf("%w: copy the secret file from there to %s, or do not join that cluster. "+
				"If that node has no secret file, omit %s", err, file, n.config.Ref("secret-file")))
			return
		}
	}
	networked := n.config.Gossip != "" && config.StoreServers(n.config.Store) != nil
	if networked && !n.storage.identity.AwaitFormerNodes(ctx, n.roster) {
		return
	}
	n.checkCluster()
	n.appCaches.Join(ctx)
	if n.state.CompareAndSwap(uint32(proto.Joining), uint32(proto.Ready)) {
		n.cluster.SetState(proto.Ready)
		if n.Draining() { // draining began concurrently
			n.cluster.SetState(proto.Draining)
			return
		}
		n.logger.Info("ready")
	}
}

// supervise waits for the first reason to stop the node, and stops it.
func (n *Node) supervise(wanted context.Context) {
	defer close(n.done)
	select {
	case <-wanted.Done():
		n.result = n.drain(true)
	case waitForBalancers := <-n.leaving:
		n.cause = errToldToLeave
		n.result = n.drain(waitForBalancers)
	case n.cause = <-n.failure:
		n.result = n.cause
		if n.config.Application { // the program may never call Err
			n.logger.Error("the node stopped unexpectedly", zap.Error(n.cause))
		}
		n.sessions.Sessions.StopWatches()
	}
	n.result = errors.Join(n.result, n.stop())
	n.stopReports.send(n.result)
}

// drain is the first phase of a planned stop.
func (n *Node) drain(waitForBalancers bool) error {
	n.BeginDrain()
	if waitForBalancers && n.config.DrainGrace > 0 {
		n.logger.Info("draining: failing /readyz and serving until the grace period ends",
			zap.Stringer("grace", n.config.DrainGrace))
		select {
		case <-time.After(n.config.DrainGrace):
		case <-n.leaving: // a second leave request skips the grace period
		}
	}
	slow := time.AfterFunc(time.Second, func() {
		n.logger.Info("waiting until the application caches' values are safe at another node, or in the store")
	})
	defer slow.Stop()
	return n.appCaches.Leave()
}

// stop runs the remaining phases. It goes on after an error.
func (n *Node) stop() error {
	n.stopping.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	unbounded := context.Background() // each later step has its own timeout, which slow requests cannot use up
	err := errors.Join(
		n.onStop.requests.close(ctx),
		n.onStop.services.close(unbounded),
		n.onStop.membership.close(unbounded),
		n.onStop.handover.close(unbounded),
		n.onStop.resources.close(unbounded),
	)
	if err != nil {
		return fmt.Errorf("stopping: %w", err)
	}
	return nil
}

// interruptWaiters cancels requests that would delay shutdown: event streams immediately, and waits for a session's
// lock or turn after lockTimeout.
func (n *Node) interruptWaiters(ctx context.Context) error {
	n.events.Close()
	timer := time.AfterFunc(lockTimeout, func() {
		n.sessions.Locker().StopWaiting()
		n.sessions.Turns.StopWaiting()
	})
	context.AfterFunc(ctx, func() { timer.Stop() })
	return nil
}

// Run waits until the node has stopped, and stops it when ctx is done. It returns an error if the cluster has rejected
// the node, or if a component failed to stop.
func (n *Node) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, n.quit)()
	<-n.done
	return n.result
}

// Close reports not ready, waits for the requests in Middleware, stops the node, and returns the same as Run.
func (n *Node) Close() error {
	n.BeginDrain()
	deadline := time.Now().Add(shutdownTimeout)
	for n.requests.Load() > 0 && !closed(n.done) && time.Now().Before(deadline) {
		time.Sleep(5 * time.Millisecond)
	}
	n.quit()
	<-n.done
	return n.result
}

// Drain implements agent.Node. It begins a planned stop, and does not wait for its end.
func (n *Node) Drain(waitForBalancers bool) {
	select {
	case n.leaving <- waitForBalancers:
	default: // already leaving
	}
}

// fail stops the node without a grace period, because it cannot be a member of its cluster. It does not wait.
func (n *Node) fail(cause error) {
	select {
	case n.failure <- cause:
	default: // the first cause stands
	}
}

// BeginDrain marks the node not ready and notifies its peers. The node keeps serving requests until it is stopped.
// It ends session watches, whose streams would otherwise block the shutdown of a program's HTTP server.
func (n *Node) BeginDrain() {
	if n.stopping.Load() {
		return
	}
	n.sessions.Sessions.StopWatches()
	n.setState(proto.Draining)
	n.cluster.SetState(proto.Draining)
	n.appCaches.BeginLeave()
	if leaver, ok := n.storage.driver.(store.Leaver); ok {
		leaver.BeginLeave()
	}
}

func (n *Node) setState(s proto.NodeState) { n.state.Store(uint32(s)) }

// Draining reports whether the node has begun its graceful shutdown.
func (n *Node) Draining() bool { return proto.NodeState(n.state.Load()) == proto.Draining }

// Done returns a channel that is closed when the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns why the node has stopped. It returns nil until then, and if Run or Close stopped it.
func (n *Node) Err() error {
	if !closed(n.done) {
		return nil
	}
	return n.cause
}
