package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/admin/agent"
	"klatch/internal/cache"
	"klatch/internal/config"
	"klatch/internal/document"
	"klatch/internal/events"
	"klatch/internal/membership/keyring"
	"klatch/internal/membership/liveness"
	"klatch/internal/membership/trust"
	"klatch/internal/purge"
	"klatch/internal/record"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/identity"
	"klatch/internal/storage/keyregistry"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// engine runs the services of a node on an open store: sessions, documents, tenants, purges and cluster membership.
type engine struct {
	// The caller sets these fields before it calls start.
	config      *config.Config
	logger      *zap.Logger
	now         func() time.Time
	incarnation uint64 // random; unique to this run of the node
	secrets     []secret.Secret
	keeper      keyring.Keeper // persists the secrets; nil if they are ephemeral
	meta        proto.NodeMeta
	dataStore   store.Store          // for sessions, documents and purges
	nodeStore   store.Store          // for node records; may be the same as dataStore
	scanStore   *encryption.Store    // for background scans: decrypts, but is not monitored. If nil, no quota applies
	down        func() bool          // reports whether the store is down; optional
	voters      func() []string      // returns the voting members; nil unless the store is embedded
	restarting  func() bool          // see keyring.Options
	socket      *cluster.Socket      // nil without a gossip address, or if config.Transport replaces it
	paused      func() bool          // reports whether store access is suspended; optional
	sameStore   func(time.Time) bool // reports whether cached state matches the store's ID; optional
	problems    *health.Problems     // optional
	servers     Servers              // optional
	register    func(*cluster.Mux)   // adds RPC handlers before the cluster starts; optional
	refused     chan error           // receives an error if the cluster rejects this node; optional

	interceptReplica func(proto.Sender, proto.Replica, time.Time) // replaces ApplyReplica, to inject faults; optional

	events    *events.Log
	publisher *publisher
	versions  *proto.Clock
	records   *record.Engine
	sessions  *sessiondb.Manager
	documents *document.Manager
	purges    *purge.Register
	tenants   *Tenants
	caches    *cache.Hub
	offered   Services // to the servers
	mux       cluster.Mux
	cluster   *cluster.Cluster
	gate      *trust.Gate
	keys      *keyring.Rotation
	liveness  *liveness.Monitor
	roster    *identity.Roster
	warmer    warmer
	sources   agent.Sources

	unusableReplicas atomic.Uint64 // received without a time, or malformed

	joined   atomic.Bool // set once all components above but liveness exist; other goroutines check it first
	services closers     // stops the components that need the store and the cluster
	closers  closers     // stops everything
}

// start starts the components in dependency order. On error, the caller must stop those that have started.
func (e *engine) start(ctx context.Context) error {
	e.versions = proto.NewClock(e.now)
	e.events = events.New(e.self(), e.now)
	e.services.pushFunc(e.events.Close)
	e.publisher = &publisher{events: e.events, records: e.nodeStore, sameStore: e.sameStore}
	for _, start := range []func(context.Context) error{
		e.startRecords,
		e.startPurging,
		e.initServers,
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

// self returns this incarnation's sender ID.
func (e *engine) self() proto.Sender {
	return proto.Sender{Node: e.config.Name, Incarnation: e.incarnation}
}

// startRecords starts the record engine and the services that register their kinds with it.
func (e *engine) startRecords(context.Context) (err error) {
	cfg, near := e.config, e.config.Near
	e.records = record.New(record.Options{
		Store: e.dataStore, Publisher: e.publisher, Node: cfg.Name, Writer: e.incarnation,
		MaxBytes: near.MaxBytes, MaxTimers: cfg.MaxTimers, MaxAge: near.MaxAge, StaleIfError: near.StaleIfErrorOption(),
		Down: e.down, Impaired: e.isStoreImpaired,
		InSync: e.publisher.InSync, ServeStale: e.serveStale, Clock: e.versions, Now: e.now,
		Quotas: e.newMeter(), Replicate: e.replicator(), ReplicateAlways: cfg.Replication == config.ReplicateAlways,
		ConfirmWrites: near.ConfirmWrites, Superseded: e.publisher.expedite, CatchUp: e.publisher.catchUp,
	})
	e.services.pushFunc(e.records.Close)
	e.services.pushFunc(e.records.Quotas.Close)
	e.records.Quotas.SetLimits(proto.DefaultTenant, proto.DefaultTenant, cfg.Quotas())
	e.documents, err = document.New(document.Options{
		Records: e.records, Tenant: proto.DefaultTenant, MaxBytes: cfg.Session.MaxBytes,
	})
	if err != nil {
		return err
	}
	e.services.pushFunc(e.documents.Close)
	e.sessions, err = sessiondb.New(sessiondb.Options{
		Records: e.records, Settings: cfg.Session.Settings, Gone: e.publisher.Gone, Serving: e.publisher.Serving,
	})
	if err != nil {
		return err
	}
	e.services.pushCloser(e.sessions.Close)
	return nil
}

func (e *engine) startPurging(context.Context) error {
	e.purges = purge.New(e.records, purge.Options{
		Renew: e.raiseEpochs, Peers: e.publisher, Node: e.config.Name,
	})
	e.caches = cache.NewHub(e.config.Name, e.publisher, e.purges, e.logger.Named("cache"))
	e.services.pushFunc(e.purges.Close)
	return nil
}

// joinCluster connects to the peers and starts serving their RPCs.
func (e *engine) joinCluster(ctx context.Context) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	e.meta.Kinds = uint8(e.records.Kinds())
	e.gate = trust.New(trust.Options{
		Self: e.self(), Peers: e.publisher, Registered: e.isRegistered, Problems: e.problems,
		Apply: e.apply, RereadPurges: e.purges.RaiseBarrier, EventsLost: e.events.RaiseBarrier,
	})
	e.closers.pushFunc(e.gate.Close)
	e.cluster, err = cluster.New(cluster.Options{
		Name:        e.config.Name,
		Label:       e.config.Cluster,
		Socket:      e.socket,
		Seeds:       e.config.Join,
		Keys:        secret.GossipKeys(e.secrets),
		Incarnation: e.incarnation,
		Meta:        e.meta,
		Handler:     e.receiver(),
		Recent:      e.events.Cursors,
		Mux:         &e.mux,
		Gate:        e.gate,
		Channels:    e.channels(),
		PeerKey:     e.peerKey,
		Transport:   e.config.Transport,
		Now:         e.now,
		Logger:      e.logger.Named("cluster"),

		MessagesLost: e.offered.MessagesLost,
	})
	if errors.Is(err, cluster.ErrInvalid) {
		return config.Invalid(err)
	}
	if err != nil {
		return err
	}
	e.closers.pushCloser(e.cluster.Close)
	e.closers.push(e.services.close) // in case close is called without leave
	e.keys = keyring.New(keyring.Options{
		Secrets: e.secrets, Ring: e.cluster, Peers: e.cluster, Keeper: e.keeper,
		Restarting: e.restarting,
	})
	e.warmer = warmer{
		records: e.records, cluster: e.cluster, logger: e.logger,
		inSync: func() bool { return e.publisher.InSync(e.now()) },
	}
	e.registerHandlers()
	e.joined.Store(true)
	e.publisher.attach(e.cluster)
	e.cluster.Start()
	e.records.Start(e.publisher)
	return nil
}

// registerHandlers lets each service register its RPC handlers.
func (e *engine) registerHandlers() {
	e.gate.Register(&e.mux)
	e.records.Register(&e.mux)
	cluster.Handle(&e.mux, hotKeysMethod, e.warmer.serveHotKeys)
	e.purges.Register(&e.mux)
	e.caches.Register(&e.mux)
	e.keys.Register(&e.mux)
	if e.register != nil {
		e.register(&e.mux)
	}
}

// startLiveness registers this node in the store and starts polling the other nodes' records.
func (e *engine) startLiveness(context.Context) error {
	e.roster = &identity.Roster{Name: e.config.Name, Seeds: e.config.Join, Cluster: e.cluster, Logger: e.logger}
	others := reachability{config: e.config, cluster: e.cluster, keeper: e.keeper, problems: e.problems}
	e.liveness = liveness.Start(liveness.Options{
		Store:       e.nodeStore,
		Self:        e.self(),
		Address:     e.cluster.Address(),
		PublicKey:   e.cluster.PublicKey(),
		Keys:        e.nodeRecordKeys(),
		Incarnation: e.cluster.Incarnation,
		Report:      e.cluster.Present,
		Missed:      e.cluster.Missed,
		Down:        e.storeDown,
		Unreachable: others.seek,
		Listed:      e.reviewMembers,
		Paused:      e.paused,
		Unsettled:   e.records.HasUnsettled,
		Taken:       func(by proto.NodeRecord) { e.refuse(e.nameTaken(by)) },
		Now:         e.now,
		Logger:      e.logger.Named("liveness"),
	})
	e.closers.pushFunc(e.liveness.Close)
	return nil
}

// raiseEpochs advances the epoch of a tenant's valid cache entries. It is called before old purges are compacted into
// one, which would otherwise invalidate those entries.
func (e *engine) raiseEpochs(tenant string, epoch uint64) {
	if e.joined.Load() {
		for _, raise := range e.offered.onRaiseEpochs {
			raise(tenant, epoch)
		}
	}
	e.caches.Renew(tenant, epoch)
}

// leaveTimeout bounds the leave announcement. It starts after the listeners have closed, so slow requests cannot
// consume it. Peers that miss the announcement treat the node as failed.
const leaveTimeout = 5 * time.Second

// leaveTogether is how long a node waits for peers that are leaving concurrently, which may need its share of the
// embedded store to flush their last writes.
const leaveTogether = 2 * time.Second

func (e *engine) isLeaving(node string) bool {
	return slices.ContainsFunc(e.cluster.Members(), func(m cluster.Member) bool {
		return m.Name == node && !m.Self && m.Alive && m.Meta.State == proto.Draining
	})
}

// leave flushes pending writes and announces the node's departure. It updates the store first, while the node is still
// reachable by gossip.
func (e *engine) leave(logger *zap.Logger) error {
	failed := e.services.close(context.Background())
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	if e.liveness != nil {
		err := e.liveness.Leave(ctx)
		if err == nil && !e.config.Peered() { // or each run of a program with a random name would leave a record
			_ = keyregistry.Withdraw(ctx, e.nodeStore, e.config.Name) // a leftover is harmless
		}
		if err != nil && e.config.Peered() { // the peers exited first and took the store with them
			logger.Warn("could not deregister the node from the store", zap.Error(err))
			err = nil
		}
		failed = errors.Join(failed, err)
		if e.config.Peered() {
			waiting, cancel := context.WithTimeout(ctx, leaveTogether)
			e.liveness.AwaitLeaving(waiting, e.isLeaving)
			cancel()
		}
	}
	if e.cluster != nil {
		if err := e.cluster.Leave(ctx); err != nil {
			logger.Info("left the cluster without acknowledgement from all members", zap.Error(err))
		}
	}
	return failed
}

// close stops all components. Call leave first, or the peers treat this node as failed.
func (e *engine) close() error { return e.closers.close(context.Background()) }
