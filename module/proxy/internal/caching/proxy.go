package caching

import (
	"context"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/budget"
	"klatch/internal/concurrency/task"
	"klatch/internal/purge"
	"klatch/internal/telemetry/health"
	"klatch/module/proxy/internal/filecache"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/origins"
	"klatch/module/proxy/internal/rules"
)

// Purges tracks the purges of all tenants. See [purge.Register], which implements it, for the methods.
type Purges interface {
	Latest(ctx context.Context, tenant string) (epoch uint64, err error)
	Current(ctx context.Context, tenant string) (epoch uint64, err error)
	Alive(tenant string, epoch uint64, scopes ...string) bool
	Purge(ctx context.Context, tenant string, scopes ...string) (purge.Receipt, error)
	PurgePaced(ctx context.Context, tenant string, scopes ...string) (purge.Receipt, error)
}

// Options configure a [Proxy]. All fields are required, except where a comment gives a default.
type Options struct {
	Purges Purges
	Node   string // the name of this node

	// Peers are the nodes to share fetches with. Default: none.
	Peers cluster.Peers
	// Disk configures a local disk tier that survives restarts. Default: memory only.
	Disk filecache.Options
	// StoreID returns the ID of the store behind Purges. It is required with Disk.
	StoreID func(context.Context) (string, error)
	// Trusted lists the networks of front proxies, which may supply the client's address and scheme. Default: none.
	Trusted []netip.Prefix
	// Purgers lists the networks allowed to send PURGE requests, which must not be proxied. Default: none.
	Purgers []netip.Prefix
	// Details exposes the node name and the reasons for cache decisions in Via and Cache-Status. Default: false.
	Details bool
	// Counts returns a tenant's counters, which may be shared with other tenants.
	Counts func(tenant string) *Counts
	// Changed is called with the paths purged by a write through this proxy. Default: none.
	Changed func(tenant string, paths []string)
	// Rules returns a tenant's current rules, which may be newer than a request's Site. Default: they never change.
	Rules func(tenant string) *rules.List
	// Policy decides what is stored and reused.
	Policy *httpcache.Policy
	// MaxBytes limits the memory for stored responses.
	MaxBytes uint64
	// Buffers bounds the memory for large bodies that are being received or sent. Without room, a body is passed
	// through uncached. Default: no bound.
	Buffers *budget.Budget
	// MaxObject is the largest body that is cached, in bytes. Larger bodies are passed through.
	MaxObject int
	// Timeout bounds the wait for the origin's response header, and for each part of the body; see progress.go.
	Timeout time.Duration
	// IdleTimeout is how long an idle connection to an origin is kept. Default: until the origin closes it.
	IdleTimeout time.Duration
	// Problems is told which origins are down. Default: none.
	Problems *health.Problems
	// MaxConnections limits requests per origin address. At the limit, a request waits a few seconds and then fails.
	MaxConnections int
	// Now is the clock.
	Now func() time.Time
	// Logger receives log output.
	Logger *zap.Logger
}

// Site identifies a request's tenant and origin.
type Site struct {
	Tenant string        // objects, purges and counters are kept per tenant
	Origin *origins.List // nil if the tenant has none
	Rules  *rules.List   // nil if the tenant has none

	HealthPath    string // target of the health checks of origins; empty for none
	SessionCookie string // name of the cookie that makes a request private; empty for none
}

// Proxy is the caching reverse proxy of one node. It serves hits itself, and hands misses to its forwarder. It is safe
// for concurrent use.
type Proxy struct {
	opts      Options
	tasks     tasks
	ingress   ingress
	counters  counters
	hop       *hop
	cache     *cache
	forwarder *forwarder
	purger    *purger
	peers     *peers
	origin    *originClient

	refreshing chan struct{} // semaphore for background refreshes
}

// tasks owns the goroutines that outlive a request.
type tasks struct {
	task.Group
	life context.Context // canceled by Proxy.Close
	end  context.CancelFunc
}

// maxBackground limits concurrent background refreshes and, separately, purge retries.
const maxBackground = 256

// New returns a proxy with an empty in-memory cache. Call Close after the last request.
func New(opts Options) (*Proxy, error) {
	p := &Proxy{
		opts: opts, ingress: ingress{trusted: opts.Trusted}, hop: newHop(opts.Node, opts.Details),
		refreshing: make(chan struct{}, maxBackground),
	}
	p.counters.opts = &p.opts
	p.tasks.life, p.tasks.end = context.WithCancel(context.Background())
	p.cache = &cache{opts: &p.opts, hop: p.hop, counters: &p.counters}
	if opts.Disk.Dir != "" {
		disk, err := newDiskTier(&p.opts, &p.tasks)
		if err != nil {
			return nil, err
		}
		p.cache.disk = disk
		p.tasks.Go(func() { disk.run(p.tasks.life) })
	}
	p.cache.memory = newMemory(opts.MaxBytes)
	p.cache.gzip = newCompressor(p.cache.memory)
	p.buildMissPath()
	return p, nil
}

// buildMissPath creates the parts that a miss passes through, from the origin up to the client.
func (p *Proxy) buildMissPath() {
	opts, tasks := &p.opts, &p.tasks
	p.origin = newOriginClient(opts, &p.counters)
	flights := &flights{opts: opts, cache: p.cache}
	p.peers = &peers{opts: opts, tasks: tasks, cache: p.cache, flights: flights, leases: newLeases()}
	p.purger = &purger{
		opts: opts, tasks: tasks, ingress: &p.ingress, cache: p.cache, retries: make(chan struct{}, maxBackground),
	}
	fetcher := &fetcher{
		opts: opts, tasks: tasks, cache: p.cache, flights: flights,
		peers: p.peers, origin: p.origin,
	}
	p.forwarder = &forwarder{
		opts: opts, ingress: &p.ingress, hop: p.hop, counters: &p.counters, draining: newPhase(), overdue: newPhase(),
	}
	p.forwarder.reverse = p.forwarder.newReverseProxy(&transport{
		opts: opts, tasks: tasks, hop: p.hop, counters: &p.counters, cache: p.cache, flights: flights,
		fetcher: fetcher, origin: p.origin, purger: p.purger,
	})
}

// Register adds the RPC handlers of p to mux.
func (p *Proxy) Register(mux *cluster.Mux) { p.peers.register(mux) }

// RaiseEpochs advances all of a tenant's unpurged objects to epoch, after which the purge generations up to that epoch
// can be discarded.
func (p *Proxy) RaiseEpochs(tenant string, epoch uint64) { p.cache.raiseEpochs(tenant, epoch) }

// Close cancels all fetches and waits for them to exit. Serve must not be called afterwards.
func (p *Proxy) Close() {
	p.tasks.end()
	p.tasks.Close()
	if p.cache.disk != nil {
		_ = p.cache.disk.files.Close() // no writes are pending
	}
	p.origin.Close()
	p.cache.memory.entries.StopAllGoroutines()
}
