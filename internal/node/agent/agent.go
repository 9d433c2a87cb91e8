// Package agent is the part of the admin service that runs on every node, including Go programs without a listener. It
// serves the RPCs with which the admin service of any member inspects and controls the node.
package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/appcache"
	"klatch/internal/cache"
	"klatch/internal/clock"
	"klatch/internal/http/traffic"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/races"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/vitals"
	"klatch/store/embedding"
)

// Node is the part of a node that operators inspect and control.
type Node interface {
	Name() string
	// Ready reports whether load balancers should route to this node, and the name of the node's state.
	Ready() (ready bool, state string)
	// ReadyAsFallback reports whether load balancers should route to this node when no node is ready. It can then still
	// serve the requests that need no store.
	ReadyAsFallback() bool
	// Drain starts a graceful shutdown and returns immediately. If waitForBalancers is true, the node keeps serving
	// until load balancers have seen its readiness check fail.
	Drain(waitForBalancers bool)
	// AfterStop calls report with the result of the node's shutdown, before the process can exit.
	AfterStop(report func(result error))
	// StoreMembers returns the nodes that hold the data of the embedded store, or nil with any other store.
	StoreMembers() []embedding.Member
	// DescribeStore summarizes where the data is stored and which failures it tolerates, or returns "" if the store
	// provides no description.
	DescribeStore(ctx context.Context) string
}

// Source adds a module's counters to those that a node reports.
type Source func(*vitals.Counts)

// Sources collects the contributions of a node's modules.
type Sources struct {
	counts []Source
	caches []CacheSource

	storedSessions func() *SessionCount
}

// Add adds a source. It must be called before the node joins the cluster.
func (all *Sources) Add(s Source) { all.counts = append(all.counts, s) }

// AddCache is like Add, for a module's cache.
func (all *Sources) AddCache(s CacheSource) { all.caches = append(all.caches, s) }

// Options configures an [Agent]. All fields except LogLevel and Sources are required.
type Options struct {
	Node     Node
	Cluster  *cluster.Cluster
	Store    *monitor.Store
	Records  *record.Engine
	Sessions *sessiondb.Manager
	GoCaches *cache.Hub
	Traffic  *traffic.Meter
	Problems *health.Problems
	LogLevel *zap.AtomicLevel // nil if a Go program controls logging
	Sources  Sources
	Relayed  func() []string // see Report.Relayed
	Now      func() time.Time

	Applications      *Applications
	ApplicationCaches *appcache.Service
}

// Agent reports on one node. It is safe for concurrent use.
type Agent struct {
	Options
	vitals *vitals.Recorder
}

// New returns an Agent. Call Run to start sampling.
func New(opts Options) *Agent {
	a := &Agent{Options: opts}
	a.vitals = vitals.New(a.counts, opts.Now)
	return a
}

// Run samples the node's activity, and completes its list of conflicts, until ctx is done.
func (a *Agent) Run(ctx context.Context) {
	var searching sync.WaitGroup
	defer searching.Wait()
	searching.Go(func() {
		findAll := func(queries []races.Query) [][]races.Write { return a.findWrites(ctx, queries) }
		for a.Sessions.Reports.Rivals.Resolve(ctx.Done(), findAll) {
			continue
		}
	})
	a.vitals.Run(ctx)
}

// findWrites calls [WritesMethod] on all nodes. One that does not respond in time leaves its routes unknown.
func (a *Agent) findWrites(ctx context.Context, queries []races.Query) (byNode [][]races.Write) {
	// The first save's node may still be waiting for the store's response.
	if clock.Sleep(ctx, 200*time.Millisecond) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, reply := range cluster.CallAll(ctx, a.Cluster, WritesMethod, queries) {
		byNode = append(byNode, reply.Value)
	}
	return byNode
}

// Register adds the agent's RPC handlers to mux.
func (a *Agent) Register(mux *cluster.Mux) {
	cluster.Handle(mux, ReportMethod, a.report)
	cluster.Handle(mux, CachesMethod, a.caches)
	cluster.Handle(mux, LogLevelMethod, a.setLogLevel)
	cluster.Handle(mux, ConflictsMethod, func(_ context.Context, space string) ([]races.Entry, error) {
		return a.Sessions.Reports.Conflicts(space), nil
	})
	cluster.Handle(mux, WaitsMethod, func(_ context.Context, space string) ([]races.Waiting, error) {
		return a.Sessions.Reports.Waits(space, a.Sessions.Turns), nil
	})
	cluster.Handle(mux, WritesMethod, func(_ context.Context, queries []races.Query) ([]races.Write, error) {
		return a.Sessions.Reports.Rivals.Find(queries), nil
	})
	cluster.Handle(mux, DrainMethod, func(_ context.Context, r DrainRequest) (struct{}, error) {
		a.Node.Drain(!r.Now)
		return struct{}{}, nil
	})
}

func (a *Agent) setLogLevel(_ context.Context, level string) (previous string, err error) {
	if a.LogLevel == nil {
		return "", errors.New("the node is part of a Go program, which controls its logging")
	}
	previous = a.LogLevel.String()
	return previous, a.LogLevel.UnmarshalText([]byte(level))
}
