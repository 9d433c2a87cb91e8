package proxy

import (
	"context"
	"net/http/httputil"
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/httpcache"
	"klatch/internal/budget"
	"klatch/internal/cache/origins"
	"klatch/internal/cache/rules"
	"klatch/internal/http/traffic"
	"klatch/internal/purge"
	"klatch/internal/server/proxy/filecache"
	"klatch/internal/server/proxy/upstream"
	"klatch/internal/singleflight"
	"klatch/internal/task"
	"klatch/internal/telemetry/health"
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
	Counts func(tenant string) *traffic.Cache
	// Changed is called with the paths purged by a write through this proxy. Default: none.
	Changed func(tenant string, paths []string)
	// Policy decides what is stored and reused.
	Policy *httpcache.Policy
	// MaxBytes limits the memory for stored responses.
	MaxBytes uint64
	// Buffers bounds the memory for large bodies that are being received or sent. Without room, a body is passed
	// through uncached. Default: no bound.
	Buffers *budget.Budget
	// MaxObject is the largest body in memory, in bytes. Larger bodies are cached on Disk, or passed through.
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

// Proxy is the caching reverse proxy of one node. It is safe for concurrent use.
type Proxy struct {
	opts        Options
	name        string   // cache name in Cache-Status
	via         string   // Via entry for requests, used for loop detection
	responseVia []string // Via field for responses

	memory  *memory
	disk    *diskTier // nil if there is none
	flights singleflight.Group[flightKey, *flight]
	reverse *httputil.ReverseProxy
	origin  *upstream.Client
	leases  *leases
	codecs  *codecs
	counts  sync.Map // tenant -> *counts

	notStored notStoredLog

	searches          searches
	draining, overdue phase // see Drain

	life       context.Context // canceled by Close
	end        context.CancelFunc
	tasks      task.Group
	refreshing chan struct{} // semaphore for background refreshes
	purging    chan struct{} // semaphore for purge retries
}

// maxBackground limits concurrent background refreshes and, separately, purge retries.
const maxBackground = 256

// New returns a proxy with an empty in-memory cache. Call Close after the last request.
func New(opts Options) (*Proxy, error) {
	name, node := "klatch", "klatch-"+opts.Node
	if opts.Details {
		name = node
	}
	p := &Proxy{
		opts: opts, name: name, via: "1.1 " + node, responseVia: []string{"1.1 " + name},
		memory: newMemory(opts.MaxBytes), origin: newOriginClient(opts),
		leases:     newLeases(),
		codecs:     newCodecs(opts.MaxObject),
		refreshing: make(chan struct{}, maxBackground), purging: make(chan struct{}, maxBackground),
	}
	if opts.Disk.Dir != "" {
		var err error
		if p.disk, err = newDiskTier(opts); err != nil {
			return nil, err
		}
	}
	p.life, p.end = context.WithCancel(context.Background())
	p.draining, p.overdue = newPhase(), newPhase()
	p.reverse = p.newReverseProxy()
	if p.disk != nil {
		p.tasks.Go(func() { p.disk.run(p.life, opts.Logger) })
	}
	return p, nil
}

// Close cancels all fetches and waits for them to exit. Serve must not be called afterwards.
func (p *Proxy) Close() {
	p.end()
	p.tasks.Close()
	if p.disk != nil {
		_ = p.disk.files.Close() // no writes are pending
	}
	p.origin.Close()
	p.memory.entries.StopAllGoroutines()
}
