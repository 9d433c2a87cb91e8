package upstream

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/module/proxy/internal/origins"
)

const (
	// trialInterval is the time between tests of an ejected backend: requests if it is faulty, and connection
	// attempts in the background if it is unreachable.
	trialInterval = 5 * time.Second
	// maxStrikes is the number of consecutive failures that eject a backend; see strike.
	maxStrikes = 3

	checkInterval   = 2 * time.Second
	checkTime       = 2 * time.Second
	maxFailedChecks = 2        // consecutive failures that take a backend down
	maxChecks       = 256      // in flight, for all pools
	maxCheckRate    = 500      // per second, for all pools
	maxCheckBytes   = 64 << 10 // of a response's body are read, so that the origin sees no reset
)

// The reasons for which a backend is down, as bits of backend.down.
const (
	unreachable uint32 = 1 << iota // ejected, since a connection attempt failed
	faulty                         // ejected, since it failed requests that another backend served
	unhealthy                      // its health checks fail
)

// backend is one address of an origin.
type backend struct {
	pool      *pool
	origin    *url.URL
	name      string // for operators
	scheme    string
	host      string // see route.host
	authority string // the Host field of requests that have none
	fallback  bool   // an IPv6 address of a name that also has IPv4 addresses, which probably lead to the same servers

	slots     chan struct{} // semaphore for requests in flight
	turn      atomic.Uint64 // pool.turns when it last got a new request
	reuseTime atomic.Int64  // from the last Keep-Alive field; see reuseTime
	worked    atomic.Bool   // has responded at least once
	checking  atomic.Bool   // a health check is in flight

	// These are written with pool.mu held, except to claim a trial and to reset the strikes.
	down         atomic.Uint32
	trialAt      atomic.Int64 // Client.now of the next trial
	strikes      atomic.Int32
	struckPaths  [maxStrikes]string
	failedChecks int
}

func (p *pool) newBackend(origin *url.URL, ip netip.Addr) *backend {
	b := &backend{
		pool: p, origin: origin, name: origins.Server(origin), scheme: origin.Scheme, authority: origin.Host,
		slots: make(chan struct{}, p.client.opts.MaxConnections),
	}
	r := route{network: "tcp", address: net.JoinHostPort(ip.String(), cmp.Or(origin.Port(), "80"))}
	switch origin.Scheme {
	case "https":
		r.serverName = origin.Hostname()
		r.address = net.JoinHostPort(ip.String(), cmp.Or(origin.Port(), "443"))
	case origins.Unix:
		r = route{network: "unix", address: origin.Path}
		b.scheme = "http"
		b.authority = "localhost"
	}
	b.host = r.host()
	if hasName(origin) {
		b.name += " (" + ip.String() + ")"
	}
	return b
}

func isUp(b *backend) bool { return b.down.Load() == 0 }

// acquire takes a slot, waiting for at most BusyTime.
func (b *backend) acquire(ctx context.Context) error {
	select {
	case b.slots <- struct{}{}:
		return nil
	default:
	}
	timer := time.NewTimer(BusyTime)
	defer timer.Stop()
	select {
	case b.slots <- struct{}{}:
		return nil
	case <-timer.C:
		return ErrBusy
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// claimTrial reports whether the caller should test an ejected backend now.
func (b *backend) claimTrial() bool {
	now, at := b.pool.client.now(), b.trialAt.Load()
	return int64(now) >= at && b.trialAt.CompareAndSwap(at, int64(now+trialInterval))
}

// update calls change with pool.mu held, stores the reasons that it returns, and logs if the backend went up or down.
func (b *backend) update(cause error, change func(down uint32) uint32) {
	c := b.pool.client
	b.pool.mu.Lock()
	before := b.down.Load()
	after := change(before)
	if after&^before != 0 {
		b.trialAt.Store(int64(c.now() + trialInterval))
	}
	b.down.Store(after)
	b.pool.mu.Unlock()
	if before == 0 && after != 0 {
		c.opts.Logger.Warn("an origin is down", zap.String("origin", b.name), zap.Error(cause))
	} else if before != 0 && after == 0 {
		c.opts.Logger.Info("an origin is up again", zap.String("origin", b.name))
	}
}

// responded records a response to a request that began while the backend was down for the reasons in was. Responses to
// earlier requests do not bring it back: a server that is shutting down still completes them.
func (b *backend) responded(response *http.Response, was uint32) {
	if !b.worked.Load() {
		b.worked.Store(true)
	}
	if keepAlive := response.Header["Keep-Alive"]; keepAlive != nil {
		b.reuseTime.Store(int64(reuseTime(keepAlive)))
	}
	disproved := unreachable
	if !isBadStatus(response.StatusCode) {
		disproved |= faulty
	}
	if was&disproved != 0 {
		b.update(nil, func(down uint32) uint32 { return down &^ (was & disproved) })
	}
}

// strike records that b failed a request for path which another backend then served. Failures without that comparison
// are not held against a backend, because a visitor can provoke them. Even with it, they may be specific to a URL, so
// error responses count once per path, and at most half of the backends are ejected.
func (b *backend) strike(f failure, path string) {
	b.update(f.err, func(down uint32) uint32 {
		n := min(b.strikes.Load(), maxStrikes-1)
		if f.kind == badStatus && slices.Contains(b.struckPaths[:n], path) {
			return down
		}
		b.struckPaths[n] = path
		b.strikes.Store(n + 1)
		backends, ejected := b.pool.members.Load().backends, 1
		for _, other := range backends {
			if other.down.Load()&faulty != 0 {
				ejected++
			}
		}
		if n+1 < maxStrikes || 2*ejected > len(backends) {
			return down
		}
		return down | faulty
	})
}

// checkAll starts a health check of each backend or, without a health path, redials those that are unreachable. It
// blocks while the client is at its limits, which lengthens the interval for all pools alike.
func (p *pool) checkAll() {
	c := p.client
	for _, b := range p.members.Load().backends {
		if p.healthPath == "" && (b.down.Load()&unreachable == 0 || !b.claimTrial()) {
			continue
		}
		if c.checkRate.Wait(c.life) != nil || !b.checking.CompareAndSwap(false, true) {
			continue
		}
		c.checking <- struct{}{} // checks end within checkTime, and at once after Close
		if !c.tasks.Go(func() {
			if p.healthPath == "" {
				b.redial()
			} else {
				b.checked(b.check())
			}
			b.checking.Store(false)
			<-c.checking
		}) {
			<-c.checking
		}
	}
}

// redial marks b as reachable if it accepts a connection. No request has to wait for that attempt.
func (b *backend) redial() {
	ctx, cancel := context.WithTimeout(b.pool.client.life, checkTime)
	defer cancel()
	if conn, err := b.pool.client.connect(ctx, "", b.host); err == nil {
		conn.Close()
		b.update(nil, func(down uint32) uint32 { return down &^ unreachable })
	}
}

// check requests the pool's health path. Any status below 400 passes.
func (b *backend) check() error {
	ctx, cancel := context.WithTimeout(b.pool.client.life, checkTime)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, b.scheme+"://"+b.host+b.pool.healthPath, nil)
	if err != nil {
		return err
	}
	request.Host = b.authority
	request.Header.Set("User-Agent", "klatch-health-check")
	response, err := new(delivery).roundTrip(b.pool.client.unpooled, request)
	if err != nil {
		return fmt.Errorf("health check: %w", err)
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, maxCheckBytes) // only the status matters
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("health check: status %d", response.StatusCode)
	}
	b.worked.Store(true)
	return nil
}

func (b *backend) checked(err error) {
	if b.pool.client.life.Err() != nil {
		return
	}
	b.update(err, func(down uint32) uint32 {
		if err == nil {
			b.failedChecks = 0
			return down &^ (unhealthy | unreachable)
		}
		b.failedChecks++
		if b.failedChecks < maxFailedChecks {
			return down
		}
		return down | unhealthy
	})
}
