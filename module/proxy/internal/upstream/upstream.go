// Package upstream sends the proxy's requests to a list of interchangeable origins, with load balancing, health checks
// and retries.
//
// Each address of an origin is a backend, and the backends of a list form a pool:
//
//	Client   upstream.go  creates a pool on first use, and drops it when it is no longer used
//	pool     pool.go      resolves names and picks the backend with the fewest requests in flight
//	backend  health.go    is ejected when requests or health checks fail
//	call     call.go      one request: tries backends until one succeeds, within the retry budget
//	delivery delivery.go  one attempt: keeps the transport from retrying by itself
//	body     body.go      continues a truncated response on another backend
//
// All pools share their connections (dial.go). Health state is local to the node.
package upstream

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"klatch/internal/concurrency/task"
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/metrics"
	"klatch/module/proxy/internal/origins"
)

// Down is the problem of a node with an origin that fails requests or health checks.
var Down = health.Kind{Name: "origin-down"}

const (
	// BusyTime is how long a request waits for a backend that is at Options.MaxConnections.
	BusyTime = 5 * time.Second
	// unusedTime is how long a pool is kept without requests.
	unusedTime = 10 * time.Minute
	// reportTime is how long after its last request a pool's backends are reported as down. By then, they may have
	// moved or been removed from the configuration.
	reportTime = time.Minute
)

// ErrBusy is returned when no connection to the origin became free within BusyTime.
var ErrBusy = errors.New("all connections to the origin are in use")

// Options configure a [Client]. All fields are required, except where a comment gives a default.
type Options struct {
	// Timeout bounds the wait for a backend's response header.
	Timeout time.Duration
	// IdleTimeout is how long an idle connection is kept. Default: until the origin closes it.
	IdleTimeout time.Duration
	// MaxConnections limits the requests in flight per backend.
	MaxConnections int
	// Logger receives changes of health and of addresses.
	Logger *zap.Logger
	// Problems is told which backends are down. Default: none.
	Problems *health.Problems
}

// Client sends requests to origins. It is safe for concurrent use. Tests may replace its exported fields before the
// first request.
type Client struct {
	*http.Transport
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

	opts     Options
	unpooled *http.Transport // opens a connection for each request
	tls      *tls.Config
	started  time.Time
	retries  [failureKinds]atomic.Uint64
	refused  atomic.Uint64 // retries that the budget did not allow

	life      context.Context // canceled by Close
	end       context.CancelFunc
	tasks     task.Group
	checking  chan struct{} // semaphore for health checks
	checkRate *rate.Limiter

	mu    sync.RWMutex
	pools map[poolKey]*pool // maintain runs while it is not empty
}

// poolKey identifies a pool. Tenants with the same servers and health check share one.
type poolKey struct{ servers, healthPath string }

// New returns a client without pools. Call Close after the last request.
func New(opts Options) *Client {
	c := &Client{
		Dial: (&net.Dialer{KeepAlive: 30 * time.Second}).DialContext, Lookup: net.DefaultResolver.LookupNetIP,
		opts: opts, started: time.Now(), pools: map[poolKey]*pool{},
		tls:      &tls.Config{ClientSessionCache: tls.NewLRUClientSessionCache(0)},
		checking: make(chan struct{}, maxChecks), checkRate: rate.NewLimiter(maxCheckRate, maxChecks),
	}
	c.Transport = c.newTransport()
	c.unpooled = c.newTransport()
	c.unpooled.DisableKeepAlives = true
	c.life, c.end = context.WithCancel(context.Background())
	return c
}

// Close stops the health checks and closes idle connections.
func (c *Client) Close() {
	c.end()
	c.tasks.Close()
	c.CloseIdleConnections()
}

// now returns the monotonic time since New.
func (c *Client) now() time.Duration { return time.Since(c.started) }

// Do sends request to one of the origins in list, ignoring the scheme and host of its URL. healthPath is the target of
// active health checks, or empty for none. Do neither modifies the request nor closes its body unless it reads it.
//
// If every attempt fails, Do returns the last response, or the last error if there was none. The caller must close the
// response body or cancel the request's context.
func (c *Client) Do(list *origins.List, healthPath string, request *http.Request) (*http.Response, error) {
	p := c.poolOf(list, healthPath)
	backends, err := p.current(request.Context())
	if err != nil {
		return nil, err
	}
	return newCall(p, backends, request).do()
}

func (c *Client) poolOf(list *origins.List, healthPath string) *pool {
	key := poolKey{list.Servers(), healthPath}
	c.mu.RLock()
	p := c.pools[key]
	c.mu.RUnlock()
	if p != nil {
		return p
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pools) == 0 {
		c.tasks.Go(c.maintain)
	}
	if c.pools[key] == nil {
		c.pools[key] = newPool(c, list, healthPath)
	}
	return c.pools[key]
}

func (c *Client) allPools() []*pool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Collect(maps.Values(c.pools))
}

// maintain checks the backends and reports those that are down, until no pool is left.
func (c *Client) maintain() {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for more := true; more; {
		for _, p := range c.allPools() {
			p.checkAll()
		}
		select {
		case <-c.life.Done():
			return
		case <-ticker.C:
		}
		more = c.dropUnused()
		c.report()
	}
}

// dropUnused removes the pools that have had no request for unusedTime, and reports whether any are left.
func (c *Client) dropUnused() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.pools, func(_ poolKey, p *pool) bool {
		return c.now()-time.Duration(p.used.Load()) > unusedTime
	})
	return len(c.pools) > 0
}

// census returns the number of backends that are up, and the names of those that are down.
func (c *Client) census() (up int, down []string) {
	for _, p := range c.allPools() {
		n, names := p.census()
		up += n
		down = append(down, names...)
	}
	slices.Sort(down)
	return up, slices.Compact(down)
}

// maxReported limits the backends that the node's problem names.
const maxReported = 5

func (c *Client) report() {
	_, down := c.census()
	if n := len(down); n > maxReported {
		down = append(down[:maxReported], fmt.Sprintf("and %d more", n-maxReported))
	}
	c.opts.Problems.SetIf(len(down) > 0, Down,
		"origins are down: %s. The log gives the causes", strings.Join(down, ", "))
}

// WriteMetrics writes the state of the backends and the number of retries.
func (c *Client) WriteMetrics(out metrics.Writer) {
	up, down := c.census()
	const name, help = "klatch_http_cache_origins", "Addresses of the origins in use, by health."
	out.Gauge(name, help, float64(up), "state", "up")
	out.Gauge(name, help, float64(len(down)), "state", "down")
	out.Counters("klatch_http_cache_origin_retries_total", "Repeated origin requests, by cause.",
		"cause", metrics.Counts{
			"unsent": c.retries[unsent].Load(), "broken": c.retries[broken].Load() + c.retries[dropped].Load(),
			"timeout": c.retries[timedOut].Load(), "status": c.retries[badStatus].Load(),
		})
	out.Counter("klatch_http_cache_origin_retries_refused_total",
		"Failed requests that were not repeated because too many retries had failed.", c.refused.Load())
}
