package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/cache"
	"klatch/internal/cache/purge"
	"klatch/internal/config"
	"klatch/internal/document"
	"klatch/internal/events"
	"klatch/internal/keyspace"
	"klatch/internal/membership/keyring"
	"klatch/internal/membership/liveness"
	"klatch/internal/record"
	"klatch/internal/record/coherence"
	"klatch/internal/session"
	"klatch/internal/sys/secret"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// engine is a node without its listeners. It holds the sessions, documents, tenants and cached responses of the node, and its
// connection to the cluster.
type engine struct {
	opts        engineOptions
	events      *events.Log
	publisher   *publisher
	versions    *proto.Clock
	records     *record.Engine
	sessions    *session.Manager
	documents   *document.Manager
	values      *keyspace.Manager
	purges      *purge.Register
	tenants     *Tenants
	onPlainHTTP func(*http.Request) // logs a warning about cookies without Secure, only once for all tenants
	requestLog  *zap.Logger         // for the middleware of all tenants; at most 10 equal messages a minute
	proxy       ResponseCache       // nil if the node has none
	caches      *cache.Hub
	mux         cluster.Mux
	cluster     *cluster.Cluster
	keys        *keyring.Rotation
	checker     *coherence.Checker
	liveness    *liveness.Monitor

	joined   chan struct{} // closed once the cluster has started
	services closers       // stops the components that need the store and the cluster
	closers  closers       // stops everything
}

type engineOptions struct {
	config      *config.Config
	incarnation uint64 // a random number that identifies this start of the node
	secrets     []secret.Secret
	keeper      keyring.Keeper // saves the secrets; nil: the secrets are lost when the process ends
	meta        proto.NodeMeta
	store       store.Store          // for sessions, documents and purge stamps
	records     store.Store          // for the records of nodes; may be the same as store
	down        func() bool          // reports whether the store is down; nil: the store is never down
	voters      func() []string      // names the nodes that vote on writes; nil: the nodes do not hold the store
	restarting  func() bool          // see keyring.Options
	socket      *cluster.Socket      // nil: the node has no network, or transport replaces it
	transport   cluster.Transport    // nil: the network of socket
	paused      func() bool          // reports whether this node must not use the store now; nil: never
	sameStore   func(time.Time) bool // reports whether cached state belongs to the records of the store; nil: always
	now         func() time.Time
	logger      *zap.Logger
	problems    *health.Problems   // nil: the node keeps no list
	servers     Servers            // nil: none
	register    func(*cluster.Mux) // adds further RPC handlers once the cluster has started; nil: none
	refuse      func(error)        // ends the node, because it must not be in this cluster; nil: the node goes on
}

// start starts the parts in this order, because most parts need earlier ones. If a part fails, the caller has to stop the parts
// that have started.
func (e *engine) start(ctx context.Context, opts engineOptions) error {
	e.opts = opts
	e.joined = make(chan struct{})
	e.versions = proto.NewClock(opts.now)
	e.events = events.New(e.self(), opts.now)
	e.services.pushFunc(e.events.Close)
	e.publisher = &publisher{events: e.events, records: opts.records, sameStore: opts.sameStore}
	for _, start := range []func(context.Context) error{
		e.startPurging,
		e.startRecords,
		e.startTenants,
		e.startServers,
		e.claimName,
		e.joinCluster,
		e.startLiveness,
	} {
		if err := start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// self identifies this start of this node.
func (e *engine) self() proto.Sender {
	return proto.Sender{Node: e.opts.config.Name, Incarnation: e.opts.incarnation}
}

// startRecords starts the record engine and the services that register their kinds with it.
func (e *engine) startRecords(context.Context) (err error) {
	cfg, near := e.opts.config, e.opts.config.Near
	e.records = record.New(record.Options{
		Store: e.opts.store, Publisher: e.publisher, Node: cfg.Name, Writer: e.opts.incarnation,
		MaxBytes: near.MaxBytes, MaxAge: near.MaxAge, StaleIfError: near.OutageOption(),
		InSync: e.publisher.InSync, ServeStale: e.serveStale, Clock: e.versions, Now: e.opts.now,
	})
	e.services.pushFunc(e.records.Close)
	e.values, err = keyspace.New(keyspace.Options{
		Records: e.records, Tenant: proto.DefaultTenant, MaxBytes: cfg.Session.MaxBytes,
		Rules: cfg.RedisConsistency,
	})
	if err != nil {
		return err
	}
	e.services.pushFunc(e.values.Close)
	e.documents, err = document.New(document.Options{
		Records: e.records, Tenant: proto.DefaultTenant, MaxBytes: cfg.Session.MaxBytes, Peers: e.publisher,
	})
	if err != nil {
		return err
	}
	e.services.pushFunc(e.documents.Close)
	e.sessions, err = session.New(session.Options{
		Records: e.records, Settings: cfg.Session.Settings, Gone: e.publisher.Gone, Serving: e.publisher.Serving,
	})
	if err != nil {
		return err
	}
	e.services.pushCloser(e.sessions.Close)
	return nil
}

func (e *engine) startPurging(context.Context) (err error) {
	near := e.opts.config.Near
	e.purges, err = purge.New(purge.Options{
		Store: e.opts.store, MaxAge: near.MaxAge, StaleIfError: near.OutageOption(), Renew: e.raiseEpochs,
		Publisher: e.publisher, InSync: e.publisher.InSync, Down: e.opts.down, ServeStale: e.serveStale, Now: e.opts.now,
	})
	e.caches = cache.NewHub(e.opts.config.Name, e.publisher, e.purges)
	if err != nil {
		return err
	}
	e.services.pushFunc(e.purges.Close)
	if e.opts.config.StoreReplaced && e.opts.config.Cache.Disk != "" {
		e.purges.PurgeBefore(e.opts.now()) // an older copy of the store has the same ID, but lacks purges
	}
	return nil
}

// joinCluster connects this node with its peers, and begins to answer their requests.
func (e *engine) joinCluster(ctx context.Context) (err error) {
	cfg, transport := e.opts.config, e.opts.transport
	if transport == nil && e.opts.socket == nil {
		transport = cluster.Alone()
	}
	e.cluster, err = cluster.Start(ctx, cluster.Options{
		Name:        cfg.Name,
		Label:       cfg.Cluster,
		Socket:      e.opts.socket,
		Seeds:       cfg.Join,
		Keys:        secret.GossipKeys(e.opts.secrets),
		Incarnation: e.opts.incarnation,
		Meta:        e.opts.meta,
		Records:     true,
		Handler:     e.receiver(),
		Recent:      func() []proto.Notification { return append(e.events.Cursors(), e.purges.Recent()...) },
		Mux:         &e.mux,
		Transport:   transport,
		Now:         e.opts.now,
		Logger:      e.opts.logger.Named("cluster"),
	})
	if errors.Is(err, cluster.ErrInvalid) {
		return fmt.Errorf("%w: %w", config.ErrInvalid, err)
	}
	if err != nil {
		return err
	}
	e.closers.pushCloser(e.cluster.Close)
	e.closers.push(e.services.close) // for a close without leave
	e.keys = keyring.New(keyring.Options{
		Secrets: e.opts.secrets, Ring: e.cluster, Peers: e.cluster, Keeper: e.opts.keeper, Restarting: e.opts.restarting,
	})
	e.checker = coherence.New(coherence.Options{
		Records: e.records,
		Peers:   e.cluster,
		Rate:    cfg.CoherenceRate,
		Now:     e.opts.now,
		Logger:  e.opts.logger.Named("coherence"),
	})
	e.services.pushFunc(e.checker.Close)
	e.registerHandlers()
	close(e.joined)
	if gossip {
		e.publisher.cluster.Store(e.cluster)
	}
	return nil
}

// registerHandlers lets each service register its RPC handlers.
func (e *engine) registerHandlers() {
	e.documents.Register(&e.mux)
	e.caches.Register(&e.mux)
	e.keys.Register(&e.mux)
	e.checker.Register(&e.mux)
	if e.proxy != nil {
		e.proxy.Register(&e.mux)
	}
	if e.opts.register != nil {
		e.opts.register(&e.mux)
	}
}

// startLiveness writes the record of this node to the store, and begins to read the records of the other nodes.
func (e *engine) startLiveness(context.Context) (err error) {
	e.liveness, err = liveness.Start(liveness.Options{
		Store:       e.opts.records,
		Tenant:      proto.DefaultTenant,
		Self:        e.self(),
		Address:     e.cluster.Address(),
		Incarnation: e.cluster.Incarnation,
		Report:      e.cluster.Present,
		Missed:      e.cluster.Missed,
		Down:        e.storeDown,
		Unreachable: e.seekUnreachable,
		Paused:      e.opts.paused,
		Taken: func(by proto.NodeRecord) {
			if e.opts.refuse != nil {
				e.opts.refuse(e.nameTaken(by))
			}
		},
		Now:    e.opts.now,
		Logger: e.opts.logger.Named("liveness"),
	})
	if err == nil {
		e.closers.pushFunc(e.liveness.Close)
	}
	return err
}

// raiseEpochs stores a new epoch with each valid cached response of a tenant. It is called before one stamp replaces many old
// purge stamps. Otherwise the proxy would have to fetch these responses again.
func (e *engine) raiseEpochs(tenant string, epoch uint64) {
	if p := e.startedProxy(); p != nil {
		p.RaiseEpochs(tenant, epoch)
	}
	e.caches.Renew(tenant, epoch)
}

// startedProxy returns the proxy. It returns nil if the node has no proxy or is still starting. In both cases there are no
// cached responses.
func (e *engine) startedProxy() ResponseCache {
	select {
	case <-e.joined:
		return e.proxy
	default:
		return nil
	}
}

// leaveTimeout limits how long a node takes to tell the others that it leaves. This time begins after the listeners have closed,
// so slow requests cannot use it up. If the others do not get the message, they treat the node as crashed.
const leaveTimeout = 5 * time.Second

// leaveTogether limits how long a node that has finished waits for others that leave at the same time, because they may need its part
// of the store to save their last changes.
const leaveTogether = 2 * time.Second

func (e *engine) isLeaving(node string) bool {
	return slices.ContainsFunc(e.cluster.Members(), func(m cluster.Member) bool {
		return m.Name == node && !m.Self && m.Alive && m.Meta.State == proto.Draining
	})
}

// leave saves all remaining changes, and tells the others that this node leaves. It updates the store first, while the other
// members still hear this node by gossip.
func (e *engine) leave(logger *zap.Logger) error {
	failed := e.services.close(context.Background())
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	if e.liveness != nil {
		err := e.liveness.Leave(ctx)
		if err != nil && e.opts.config.Peered() { // the others have ended first, and the store with them
			logger.Warn("the store does not know that this node has left", zap.Error(err))
			err = nil
		}
		failed = errors.Join(failed, err)
		if e.opts.config.Peered() {
			waiting, cancel := context.WithTimeout(ctx, leaveTogether)
			e.liveness.AwaitLeaving(waiting, e.isLeaving)
			cancel()
		}
	}
	if e.cluster != nil {
		if err := e.cluster.Leave(ctx); err != nil {
			logger.Info("left the cluster, but some members have not confirmed it; they will notice", zap.Error(err))
		}
	}
	return failed
}

// close stops all components. Call leave first, or the peers treat this node as failed.
func (e *engine) close() error { return e.closers.close(context.Background()) }
