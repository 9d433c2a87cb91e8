package upstream

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/module/proxy/internal/origins"
)

// Names are resolved on demand, so that the work follows the traffic and not the number of tenants.
const (
	refreshAge   = 10 * time.Second // older addresses are used while they are resolved again
	downAge      = time.Second      // replaces refreshAge while no backend is up
	maxAge       = 30 * time.Second // older addresses may belong to another server by now, so requests wait
	lookupTime   = 10 * time.Second
	slowLookup   = time.Second / 4 // after this, requests stop waiting for a name if another origin is usable
	maxAddresses = 64              // per name
)

// pool holds the backends of a list of origins.
type pool struct {
	client     *Client
	origins    []*url.URL
	healthPath string
	hasNames   bool

	members atomic.Pointer[members] // never nil
	used    atomic.Int64            // Client.now of the last request
	turns   atomic.Uint64           // counts requests, to rotate among equally loaded backends

	// The budgets are separate, so that a URL that always returns 503 cannot use up the retries needed after a crash.
	overloadRetries, brokenRetries retryBudget

	mu        sync.Mutex // guards resolving and the health of the backends
	resolving bool
}

// members is the immutable result of resolving a pool's origins.
type members struct {
	backends   []*backend
	unresolved []string // origins without any address
	err        error    // why there are no backends
	at         time.Duration
	replaced   chan struct{} // closed when the pool has newer members
}

func newPool(c *Client, list *origins.List, healthPath string) *pool {
	p := &pool{client: c, origins: list.URLs(), healthPath: healthPath}
	p.used.Store(int64(c.now()))
	p.overloadRetries.capacity = retryCost * maxOverloadRetries
	// A crash breaks all of a backend's connections at once.
	p.brokenRetries.capacity = retryCost * int64(max(c.opts.MaxConnections, maxOverloadRetries))
	p.members.Store(&members{err: context.Canceled, at: c.now() - maxAge, replaced: make(chan struct{})})
	p.hasNames = slices.ContainsFunc(p.origins, hasName)
	if !p.hasNames {
		p.resolve()
	}
	return p
}

func hasName(origin *url.URL) bool {
	_, notIP := netip.ParseAddr(origin.Hostname())
	return origin.Scheme != origins.Unix && notIP != nil
}

// current returns at least one backend, or an error.
func (p *pool) current(ctx context.Context) ([]*backend, error) {
	now := p.client.now()
	p.used.Store(int64(now))
	m := p.members.Load()
	age := now - m.at
	if p.hasNames && age >= downAge && (age >= refreshAge || !slices.ContainsFunc(m.backends, isUp)) {
		if p.refresh(m) && (age >= maxAge || len(m.backends) == 0) {
			select {
			case <-m.replaced:
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		m = p.members.Load()
	}
	return m.backends, m.err
}

// refresh starts to replace old, and reports whether a replacement is in progress.
func (p *pool) refresh(old *members) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.resolving && p.members.Load() == old {
		p.resolving = p.client.tasks.Go(p.resolve)
	}
	return p.resolving
}

// resolution is the state of one origin during resolve.
type resolution struct {
	index    int // in pool.origins
	backends []*backend
	err      error
	pending  bool
}

// resolve updates the backends. Those that remain keep their health, and an origin whose lookup fails keeps its
// backends. After slowLookup, it publishes what it has, so that a slow name does not block the other origins.
func (p *pool) resolve() {
	old := p.members.Load()
	found := make([]resolution, len(p.origins))
	done := make(chan resolution)
	pending := 0
	for i, origin := range p.origins {
		known := slices.DeleteFunc(slices.Clone(old.backends), func(b *backend) bool { return b.origin != origin })
		found[i] = resolution{backends: known, pending: hasName(origin)}
		if found[i].pending {
			pending++
			go func() {
				backends, err := p.lookUp(origin, known)
				done <- resolution{index: i, backends: backends, err: err}
			}()
			if p.client.now()-old.at >= maxAge {
				found[i].backends = nil
			}
		} else if len(known) == 0 {
			ip, _ := netip.ParseAddr(origin.Hostname()) // invalid for a Unix socket
			found[i].backends = []*backend{p.newBackend(origin, ip)}
		}
	}
	timer, slow := time.NewTimer(slowLookup), false
	defer timer.Stop()
	for pending > 0 {
		if slow && slices.ContainsFunc(found, resolution.isUsable) {
			p.publish(found, false)
		}
		select {
		case r := <-done:
			found[r.index] = r
			pending--
		case <-timer.C:
			slow = true
		}
	}
	p.publish(found, true)
}

func (r resolution) isUsable() bool { return !r.pending && slices.ContainsFunc(r.backends, isUp) }

// publish replaces the members. final is true if no lookup is pending.
func (p *pool) publish(found []resolution, final bool) {
	old, next := p.members.Load(), &members{at: p.client.now(), replaced: make(chan struct{})}
	var errs []error
	for i, r := range found {
		next.backends, errs = append(next.backends, r.backends...), append(errs, r.err)
		name := origins.Server(p.origins[i])
		if len(r.backends) == 0 && (!r.pending || slices.Contains(old.unresolved, name)) {
			next.unresolved = append(next.unresolved, name)
		}
	}
	if len(next.backends) == 0 {
		next.err = cmp.Or(errors.Join(errs...), errors.New("the origin has no address"))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.members.Store(next)
	p.resolving = !final
	close(old.replaced)
}

// lookUp returns the backends of a name, reusing the known ones. On error, it returns known.
func (p *pool) lookUp(origin *url.URL, known []*backend) (backends []*backend, err error) {
	ctx, cancel := context.WithTimeout(p.client.life, lookupTime)
	defer cancel()
	logger, name := p.client.opts.Logger, zap.String("origin", origins.Server(origin))
	ips, err := p.client.Lookup(ctx, "ip", origin.Hostname())
	if err != nil {
		if p.client.life.Err() == nil {
			logger.Warn("failed to resolve an origin", name, zap.Int("known addresses", len(known)), zap.Error(err))
		}
		return known, err
	}
	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	slices.SortFunc(ips, netip.Addr.Compare) // IPv4 first
	ips = slices.Compact(ips)
	for _, ip := range ips[:min(len(ips), maxAddresses)] {
		b := p.newBackend(origin, ip)
		b.fallback = ip.Is6() && ips[0].Is4()
		if i := slices.IndexFunc(known, func(k *backend) bool {
			return k.host == b.host && k.fallback == b.fallback
		}); i >= 0 {
			b = known[i]
		}
		backends = append(backends, b)
	}
	if len(known) > 0 && !slices.Equal(known, backends) {
		logger.Info("the addresses of an origin changed", name, zap.Stringers("addresses", ips))
	}
	return backends, nil
}

// pick returns the best of the backends that allowed accepts, or nil if there is none. It prefers, in this order: a
// faulty backend that is due for a trial, one that is up, one that is reachable, one that is no fallback, and the
// fewest requests in flight. Only safe requests are trials, and a fallback gets none while it is not needed.
func pick(backends []*backend, safe bool, allowed func(*backend) bool) (best *backend) {
	const fallback, down, dead = 1 << 60, 1 << 61, 1 << 62
	var least uint64
	for _, b := range backends {
		if !allowed(b) {
			continue
		}
		cost := uint64(len(b.slots))
		if reasons := b.down.Load(); reasons != 0 {
			if safe && reasons == faulty && isNeeded(b, backends, allowed) && b.claimTrial() {
				return b
			}
			cost += down
			if reasons&unreachable != 0 {
				cost += dead
			}
		}
		if b.fallback {
			cost += fallback
		}
		if best == nil || cost < least || cost == least && b.turn.Load() < best.turn.Load() {
			best, least = b, cost
		}
	}
	return best
}

// isNeeded reports whether b would get requests if it were up.
func isNeeded(b *backend, backends []*backend, allowed func(*backend) bool) bool {
	return !b.fallback || !slices.ContainsFunc(backends, func(other *backend) bool {
		return !other.fallback && isUp(other) && allowed(other)
	})
}

// census returns the number of backends that are up, and the names of those that are down. It omits a fallback, or an
// address that has never worked, while another of the same origin works, since many servers listen on only one of IPv4
// and IPv6. It names none after reportTime without requests.
func (p *pool) census() (up int, down []string) {
	m := p.members.Load()
	for _, b := range m.backends {
		if isUp(b) {
			up++
		} else if b.worked.Load() && !b.fallback || !slices.ContainsFunc(m.backends, func(other *backend) bool {
			return other.origin == b.origin && other.fallback != b.fallback && other.worked.Load() && isUp(other)
		}) {
			down = append(down, b.name)
		}
	}
	if p.client.now()-time.Duration(p.used.Load()) > reportTime {
		return up, nil
	}
	return up, append(down, m.unresolved...)
}

const (
	// maxOverloadRetries is the capacity of a pool's budget for retries after timeouts and error responses.
	maxOverloadRetries = 100
	// retryCost is the number of requests that earn one retry.
	retryCost = 10
)

// retryBudget is a token bucket that prevents retry storms. Each request adds a token. A retry takes retryCost tokens,
// and returns them if it succeeds. So when all backends fail, retries add a tenth to their load.
type retryBudget struct {
	capacity int64
	spent    atomic.Int64
}

func (b *retryBudget) take() bool {
	for {
		spent := b.spent.Load()
		if spent+retryCost > b.capacity {
			return false
		}
		if b.spent.CompareAndSwap(spent, spent+retryCost) {
			return true
		}
	}
}

func (b *retryBudget) add(tokens int64) {
	for {
		if spent := b.spent.Load(); spent == 0 || b.spent.CompareAndSwap(spent, max(spent-tokens, 0)) {
			return
		}
	}
}
