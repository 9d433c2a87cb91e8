package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/membership/keyring"
	"klatch/internal/record/damage"
	"klatch/internal/secret"
	"klatch/internal/server/access"
	"klatch/internal/server/api"
	"klatch/internal/server/app"
	"klatch/internal/server/console"
	"klatch/internal/server/pace"
	"klatch/internal/server/readable"
	"klatch/internal/session"
	"klatch/internal/storage/backup"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/logtail"
	"klatch/internal/telemetry/vitals"
	"klatch/internal/web/inbound"
	"klatch/proto"
	"klatch/store"
)

// shutdownTimeout limits how long a node waits for the requests under way when it stops.
const shutdownTimeout = 10 * time.Second

// lockTimeout limits how long requests wait for locked sessions when the node stops. So a request that gets its lock still has
// time to finish before shutdownTimeout.
const lockTimeout = shutdownTimeout / 2

// Node is one running member of a cluster.
type Node struct {
	config config.Config
	logger *zap.Logger
	tail   *logtail.Ring // the last lines of logger

	problems   *health.Problems
	socket     *cluster.Socket                  // nil if the node has no address for gossip
	rotation   atomic.Pointer[keyring.Rotation] // the field keys of the engine, for the store, which opens before the engine
	store      store.Conn
	storeKeys  atomic.Pointer[encryption.Keys]
	observed   *monitor.Store
	damaged    *damage.Store // encrypts values, and passes all operations to observed
	disk       storeDisk
	storeWatch storeWatch
	rollbacks  rollbacks
	backups    *backup.Schedule // nil without backup.dir
	storePin   storePin
	engine
	listeners []*listener
	redis     redisListener
	files     reloader
	reload    chan struct{} // gets a value when the node must read its files now
	guard     *access.Guard
	transport transport
	api       *api.API
	console   *console.Console // nil until the listeners serve
	vitals    *vitals.Recorder
	// sessionCount is how many sessions the store has. It is nil if another node counts them, or the store cannot.
	sessionCount atomic.Pointer[int]

	state   atomic.Uint32 // a proto.NodeState
	leaving chan bool     // gets a value when the API asks the node to leave; true: wait for the load balancers first
	refused chan error    // gets an error if the cluster refuses this node
	serving sync.WaitGroup

	stopWatching context.CancelFunc // ends the goroutines of becomeReady
	stopOnce     sync.Once
	stopped      error
}

// Start starts a node. If a part fails, Start stops the parts before it and returns the error.
func Start(ctx context.Context, cfg config.Config, release string, logger *zap.Logger) (*Node, error) {
	inheritMissingSecret(ctx, &cfg, logger)
	if err := Check(&cfg); err != nil {
		return nil, err
	}
	if err := checkDescriptors(); err != nil {
		return nil, err
	}
	tail := logtail.New()
	logger = tail.Tee(logger)
	n := &Node{config: cfg, logger: logger, tail: tail, problems: health.New(logger), storeWatch: newStoreWatch(), leaving: make(chan bool, 1), reload: make(chan struct{}, 1), refused: make(chan error, 1)}
	n.vitals = vitals.New(n.counts, now)
	n.setState(proto.Joining)
	if err := n.start(ctx, release); err != nil {
		if ctx.Err() != nil && cfg.Peered() { // a planned stop, and the store may need this node already
			n.setState(proto.Draining)
			return nil, cmp.Or(n.stop(context.WithoutCancel(ctx)), err)
		}
		n.logger = zap.NewNop() // the caller reports the error; log lines about stopping would distract from it
		_ = n.stop(ctx)
		return nil, err
	}
	return n, nil
}

func (n *Node) start(ctx context.Context, release string) error {
	n.guard = access.NewGuard(n.logger)
	if path := n.config.APITokens; path != "" {
		if err := n.files.add("api-tokens", n.useTokens, file{path, secret.ReadFile}); err != nil {
			return err
		}
	}
	if err := n.watchStoreKeys(); err != nil {
		return err
	}
	var secrets []secret.Secret
	var keeper keyring.Keeper
	var err error
	if n.config.Peered() { // the store needs the secret, and no client may hang while the node waits for it; for other stores, the errors of the store are clearer
		if secrets, keeper, err = loadSecrets(ctx, &n.config, n.logger); err != nil {
			return err
		}
	}
	if err := n.bind(); err != nil {
		return err
	}
	if err := n.openSocket(); err != nil {
		return err
	}
	if n.store, err = n.openNodeStore(ctx, store.OpenOptions{Now: now, Logger: n.logger, Peering: n.peering(secrets)}); err != nil {
		return err
	}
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
	n.observed = monitor.New(monitor.Options{
		Store:    n.store,
		Probe:    proto.NewKey(proto.DefaultTenant, proto.KindNode, "#probe-"+n.config.Name),
		Pin:      n.pin,
		Now:      now,
		Problems: n.problems,
	})
	confirmed := &confirmedMisses{Store: n.observed, raw: n.store, pin: &n.storePin}
	encrypted := encryption.Store{Store: confirmed, Keys: func() encryption.Keys { return *n.storeKeys.Load() }}
	n.damaged = damage.New(damage.Options{Store: encrypted, Problems: n.problems, Logger: n.logger})
	if found, err := n.identifyStore(ctx); err == nil { // else watchStore does it when the store answers
		n.storeWatch.known = found
		n.storePin.set(found)
		if err := n.checkUsableAtStart(ctx, found.id); errors.Is(err, encryption.ErrNoKey) {
			return fmt.Errorf("%w: %w", config.ErrInvalid, err)
		}
	}
	if err := n.engine.start(ctx, engineOptions{
		config:      &n.config,
		incarnation: rand.Uint64() | 1, // never zero
		secrets:     secrets,
		keeper:      keeper,
		meta: proto.NodeMeta{
			Application: n.config.Application,
			Release:     release, HTTP: n.address("http"), Admin: n.address("admin"), State: proto.Joining,
			StoreID: n.storeWatch.known.id, Store: n.storeWatch.known.url,
		},
		store:      n.damaged,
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
		register: func(mux *cluster.Mux) {
			cluster.Handle(mux, storeReportMethod, n.storeReport)
			n.responder().Register(mux)
			n.tail.Register(mux)
		},
		logger: n.logger,
	}); err != nil {
		return err
	}
	n.rotation.Store(n.keys)
	n.awaitRegistration(ctx)
	n.rollbacks.Monitor = n.newRollbackMonitor()
	n.serve()
	n.becomeReady()
	return nil
}

// becomeReady waits in the background until the node has tried to join the cluster, the store has answered, and the node knows
// the live nodes and the tenants, and has the same store as they. Then it makes the node ready. If the cluster refuses the node, becomeReady makes Run return an
// error. becomeReady also starts to watch the configured files and the disk of the store.
func (n *Node) becomeReady() {
	ctx, cancel := context.WithCancel(context.Background())
	n.stopWatching = cancel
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
		for _, done := range []<-chan struct{}{n.cluster.Searched(), n.observed.Up(), n.liveness.Ready(), n.tenants.Loaded(), n.storeWatch.agreed} {
			select {
			case <-done:
			case <-ctx.Done():
				return
			}
			if err := n.cluster.Refused(); err != nil {
				n.refuse(fmt.Errorf("%w: copy the secret file from there to %s, or do not join that cluster", err, n.config.SecretPath()))
				return
			}
		}
		n.checkCluster()
		if n.state.CompareAndSwap(uint32(proto.Joining), uint32(proto.Ready)) {
			n.cluster.SetState(proto.Ready)
			if s := proto.NodeState(n.state.Load()); s != proto.Ready { // the node has begun to drain
				n.cluster.SetState(s)
				return
			}
			n.logger.Info("ready")
		}
	})
}

// refuse makes Run return an error, because the cluster does not accept this node.
func (n *Node) refuse(err error) {
	select {
	case n.refused <- err:
	default: // it ends already
	}
}

// useTokens replaces the tokens that the API accepts.
func (n *Node) useTokens(texts [][]byte) error {
	tokens, err := access.ParseTokens(texts[0])
	if err != nil {
		return err
	}
	if err := n.guard.SetTokens(tokens); err != nil {
		return err
	}
	if len(tokens) == 0 {
		n.logger.Warn("the token file is empty, so the API refuses all requests", zap.String("file", n.config.APITokens))
	}
	return nil
}

// namedHosts returns the function that checks the Host of each request to a listener. It returns nil if the listener accepts any
// host. Only a listener on loopback without tokens needs this check, and gets the function named. Without the check, a web page
// could use the API through a browser on this machine.
func (n *Node) namedHosts(key string, named func(host string) bool) func(string) bool {
	for _, l := range n.config.HTTPListeners() {
		if l.Key == key && n.config.APITokens == "" && config.IsLoopback(l.Address) {
			return named
		}
	}
	return nil
}

// bind binds the addresses of all listeners for clients. It runs before the other parts start, so that a port in use is reported at
// once.
func (n *Node) bind() error {
	if err := n.transport.watch(&n.config, &n.files); err != nil {
		return err
	}
	for _, l := range n.config.HTTPListeners() {
		bound, err := listen(l.Key, l.Address, n.transport.config(l.Key), n.logger)
		if err != nil {
			return err
		}
		n.listeners = append(n.listeners, bound)
	}
	return n.bindRedis()
}

// serve starts the listeners. From now on the node answers requests.
func (n *Node) serve() {
	n.api = api.New(api.Options{
		Tenants: n.tenants, Registry: n.tenants, Guard: n.guard,
		Events: n.events, Purges: n.purges, Keys: n.keys, Checker: n.checker,
		PublicHosts: n.namedHosts("http", n.tenants.has), AdminHosts: n.namedHosts("admin", n.tenants.hosts.Has),
		Overview: func(ctx context.Context) any { return n.console.Summary(ctx) }, Logs: n.cluster,
		Backup:   n.writeBackup,
		Announce: n.announce, Node: n, Problems: n.problems, Membership: membership{n.cluster, n.store}, Metrics: n.metrics(), Logger: n.logger,
	})
	pages := console.Options{
		Node: n.config.Name, Cluster: membership{n.cluster, n.store}, Guard: n.guard, Hosts: n.namedHosts("admin", n.tenants.hosts.Has), Logger: n.logger,
		Tenants: n.tenants, Registry: n.tenants, Events: n.events, Settings: n.config.Explain, CountSessions: n.countSessionsOf, Purge: n.purgePages,
	}
	if n.proxy != nil {
		pages.Look = n.lookInCache
	}
	n.console = console.New(pages)
	handlers := map[string]http.Handler{
		"http":  n.api.Public(),
		"admin": n.console.Handler(n.api.Admin()),
		"app":   inbound.DropKlatchHeaders(n.api.WithProbes(n.application())),
	}
	if n.proxy != nil {
		handlers["proxy"] = inbound.DropKlatchHeaders(n.api.WithProbes(n.proxied()))
	}
	for _, l := range n.listeners {
		handler := n.tenants.traffic.Handler(l.key, inbound.Check(n.closeWhileDraining(handlers[l.key])))
		if l.key == "app" || l.key == "proxy" {
			handler = n.paced(handler)
		}
		l.serve(handler, n.config.ClientMinRate, &n.serving, n.logger)
	}
	n.serveRedis()
	n.logger.Info("serving",
		zap.String("http", n.address("http")), zap.String("admin", n.address("admin")), zap.String("app", n.address("app")), zap.String("proxy", n.address("proxy")), zap.String("redis", n.config.Redis),
		zap.String("gossip", n.config.Gossip), zap.String("store", store.Redact(n.config.Store)))
	for _, waived := range n.config.Insecure {
		n.logger.Warn("--insecure=" + waived + ": " + config.InsecureRisk(waived))
	}
}

// application returns the handler of the address App.
func (n *Node) application() http.Handler {
	test := readable.Handler(app.New(app.Options{Middleware: n.middleware, Node: n.config.Name}))
	if n.config.Site == nil {
		return test
	}
	mux := http.NewServeMux()
	mux.Handle("/app", test)
	mux.Handle("/", n.config.Site(n))
	return mux
}

func (n *Node) proxied() http.Handler {
	return n.byTenant(func(s *localTenant, w http.ResponseWriter, r *http.Request) { n.proxy.Serve(w, r, &s.proxied) })
}

// paced refuses clients that send the body of a request too slowly. The API does not need paced, because the API limits the time
// of each request.
func (n *Node) paced(next http.Handler) http.Handler {
	return pace.Handler(n.config.ClientMinRate, next)
}

// closeWhileDraining closes each connection after its next response while the node drains. So clients connect to other nodes
// before the listeners close.
func (n *Node) closeWhileDraining(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if proto.NodeState(n.state.Load()) == proto.Draining {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// Address returns the host:port address that the node has bound for a setting: gossip, or an HTTP listener such as
// admin. If the setting has port 0, it shows the port that the kernel chose. It is empty if there is no such listener.
func (n *Node) Address(setting string) string {
	if setting == "gossip" && n.socket != nil {
		return n.socket.Address()
	}
	return n.address(setting)
}

// address returns the address of a listener. It is empty if there is no such listener.
func (n *Node) address(key string) string {
	for _, l := range n.listeners {
		if l.key == key {
			return l.address()
		}
	}
	return ""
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
	default: // the node is leaving already
	}
}

// Run serves until ctx ends or the API asks the node to leave. Then it drains and stops the node. It returns an error if the
// cluster refuses this node, or if a part fails to stop.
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
		n.logger.Info("draining: /readyz says not-ready, and the node still serves until load balancers have noticed", zap.Stringer("grace", n.config.DrainGrace))
		select {
		case <-time.After(n.config.DrainGrace):
		case <-n.leaving: // a second request to leave ends the wait
		}
	}
	return n.stop(context.WithoutCancel(ctx))
}

// stop stops all parts in the opposite order of their start.
func (n *Node) stop(ctx context.Context) error {
	n.stopOnce.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
		defer cancel()
		if n.events != nil {
			n.events.Close() // this ends the event streams; otherwise the listeners would wait for them
		}
		if n.console != nil {
			n.console.Close()
		}
		if n.sessions != nil {
			defer time.AfterFunc(lockTimeout, n.sessions.Locker().StopWaiting).Stop()
		}
		var failures []error
		for _, l := range n.listeners {
			failures = append(failures, l.shutdown(ctx))
		}
		n.redis.shutdown(ctx)
		if n.stopWatching != nil {
			n.stopWatching()
		}
		n.serving.Wait()
		failures = append(failures, n.leave(n.logger), n.handOver(ctx), n.engine.close())
		if n.observed != nil {
			n.damaged.Close()
			n.observed.Close()
		}
		if n.store != nil {
			failures = append(failures, n.store.Close())
		}
		if n.socket != nil {
			failures = append(failures, n.socket.Close())
		}
		if n.stopped = errors.Join(failures...); n.stopped != nil {
			n.stopped = fmt.Errorf("stopping: %w", n.stopped)
		}
	})
	return n.stopped
}

func (n *Node) setState(s proto.NodeState) { n.state.Store(uint32(s)) }
