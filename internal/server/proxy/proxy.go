package proxy

import (
	"context"
	"errors"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/httpcache"
	"klatch/internal/cache/purge"
	"klatch/internal/server/proxy/filecache"
	"klatch/internal/sys/singleflight"
	"klatch/internal/sys/task"
	"klatch/internal/web/traffic"
)

// Purges record the purges of all tenants. [purge.Register] implements this interface and describes its methods.
type Purges interface {
	Latest(ctx context.Context, tenant string) (epoch uint64, err error)
	Current(ctx context.Context, tenant string) (epoch uint64, err error)
	Alive(tenant string, epoch uint64, scopes ...string) bool
	Purge(ctx context.Context, tenant string, scopes ...string) (purge.Receipt, error)
}

var _ Purges = (*purge.Register)(nil)

// Options configure a [Proxy]. Purges and Node are required.
type Options struct {
	Purges Purges
	Node   string // the name of this node

	// Peers are the nodes that share their fetches with this one. Default: none.
	Peers cluster.Peers
	// Disk keeps responses on this node's disk, so that it has them after a restart. Default: only memory is used.
	Disk filecache.Options
	// StoreID returns the id of the store behind Purges. It is required with Disk.
	StoreID func(context.Context) (string, error)
	// Trusted are the networks of the proxies in front of this one. These proxies may send the address and scheme of the
	// client. Default: none.
	Trusted []netip.Prefix
	// Purgers are the networks that may send PURGE requests, directly and not through a proxy. Default: none.
	Purgers []netip.Prefix
	// Details adds the name of this node, and the reasons for its decisions, to Via and Cache-Status. Default: clients see neither.
	Details bool
	// Counts returns the counters of a tenant, which it may share with others. Default: each tenant has its own.
	Counts func(tenant string) *traffic.Cache
	// Changed is called after a write through this proxy has purged some paths. It gets these paths.
	Changed func(tenant string, paths []string)
	// Policy decides what is stored and reused. Default: httpcache.New(httpcache.Options{}).
	Policy *httpcache.Policy
	// MaxBytes is the memory for stored responses, in bytes. The proxy may use up to the same amount again for arriving bodies,
	// and once more for large bodies that clients are reading. Default: 256 MiB.
	MaxBytes uint64
	// MaxObject is the size in bytes of the largest body that is stored. Larger bodies go to the client without being stored.
	// Default: 8 MiB.
	MaxObject int
	// Timeout is the longest time until the origin begins to answer. Default: 60 s.
	Timeout time.Duration
	// MaxConnections is the largest number of connections to one origin. If all are in use, a request waits for some seconds,
	// and then fails. Default: 4096.
	MaxConnections int
	// Now is the clock. Default: time.Now.
	Now func() time.Time
	// Logger gets the log. Default: no log.
	Logger *zap.Logger
}

func (o Options) withDefaults() (Options, error) {
	if o.Purges == nil || o.Node == "" {
		return o, errors.New("proxy: Purges and Node are required")
	}
	if o.Policy == nil {
		o.Policy = httpcache.New(httpcache.Options{})
	}
	if o.Counts == nil {
		o.Counts = func(string) *traffic.Cache { return &traffic.Cache{} }
	}
	if o.MaxBytes == 0 {
		o.MaxBytes = 256 << 20
	}
	if o.MaxObject == 0 {
		o.MaxObject = 8 << 20
	}
	if o.Timeout == 0 {
		o.Timeout = time.Minute
	}
	if o.MaxConnections == 0 {
		o.MaxConnections = 4096
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	return o, nil
}

// Site is the tenant that a request is for.
type Site struct {
	Tenant string   // the objects, purges and counts of tenants are separate
	Origin *url.URL // the server behind the proxy; nil if the tenant has none. Its path is put before the path of each request
}

// Proxy is the caching reverse proxy of one node. It is safe for concurrent use.
type Proxy struct {
	opts      Options
	name      string   // the name of this cache in Cache-Status
	via       string   // in the Via field of requests; the node finds loops by this name
	answerVia []string // the Via field of answers

	memory    memory
	disk      *diskTier // nil if there is none
	flights   singleflight.Group[flightKey, *flight]
	receiving budget // for bodies that arrive
	sending   budget // for bodies that clients read
	reverse   *httputil.ReverseProxy
	origin    originTransport
	leases    *leases
	counts    sync.Map // *counts by tenant

	life       context.Context // ends with Close
	end        context.CancelFunc
	tasks      task.Group
	refreshing chan struct{} // holds one element for each refresh in the background
	purging    chan struct{} // holds one element for each purge that is being retried
}

// maxBackground is the largest number of refreshes in the background. It is also the largest number of purges that are being
// retried.
const maxBackground = 256

// New returns a proxy with an empty memory. Call Close when no more requests come.
func New(opts Options) (*Proxy, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	memory, err := newMemory(opts.MaxBytes)
	if err != nil {
		return nil, err
	}
	name, node := "klatch", "klatch-"+opts.Node
	if opts.Details {
		name = node
	}
	p := &Proxy{
		opts: opts, name: name, via: "1.1 " + node, answerVia: []string{"1.1 " + name},
		memory: memory, origin: newOriginTransport(opts.Timeout, opts.MaxConnections),
		leases:     newLeases(),
		refreshing: make(chan struct{}, maxBackground), purging: make(chan struct{}, maxBackground),
	}
	p.receiving.release(int64(opts.MaxBytes))
	p.sending.release(int64(opts.MaxBytes))
	if opts.Disk.Dir != "" {
		if p.disk, err = newDiskTier(opts); err != nil {
			return nil, err
		}
	}
	p.life, p.end = context.WithCancel(context.Background())
	p.reverse = p.newReverseProxy()
	if p.disk != nil {
		p.tasks.Go(func() { p.disk.run(p.life, opts.Logger) })
	}
	return p, nil
}

// Close ends all fetches and waits for them. Do not call Serve after Close.
func (p *Proxy) Close() {
	p.end()
	p.tasks.Close()
	if p.disk != nil {
		_ = p.disk.files.Close() // nothing is written any more, so an error loses nothing
	}
	p.origin.CloseIdleConnections()
	p.memory.entries.StopAllGoroutines()
}
