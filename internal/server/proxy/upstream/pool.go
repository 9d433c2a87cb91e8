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

	"klatch/internal/cache/origins"
)

// Names are resolved on demand, so that the work follows the traffic and not the number of tenants.
const (
	refreshAge   = 10 * time.Second // older addresses are used while they are resolved again
	downAge      = time.Second      // replaces refreshAge while no backend is up
	maxAge       = 30 * time.Second // older addresses may belong to another server by now, so requests wait
	lookupTime   = 10 * time.Second
	maxAddresses = 64 // per name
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

	mu        sync.Mutex    // guards resolving and the health of the backends
	resolving chan struct{} // closed when the current lookup ends; nil if there is none
}

// members is the immutable result of resolving a pool's origins.
type members struct {
	backends   []*backend
	unresolved []string // origins without any address
	err        error    // why there are no backends
	at         time.Duration
}

func newPool(c *Client, list *origins.List, healthPath string) *pool {
	p := &pool{client: c, origins: list.URLs(), healthPath: healthPath}
	p.used.Store(int64(c.now()))
	p.overloadRetries.capacity = retryCost * maxOverloadRetries
	// A crash breaks all of a backend's connections at once.
	p.brokenRetries.capacity = retryCost * int64(max(c.opts.MaxConnections, maxOverloadRetries))
	p.members.Store(&members{err: context.Canceled, at: c.now() - maxAge})
	if p.hasNames = slices.ContainsFunc(p.origins, hasName); !p.hasNames {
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
		if done := p.refresh(m); done != nil && (age >= maxAge || len(m.backends) == 0) {
			select {
			case <-done:
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		m = p.members.Load()
	}
	return m.backends, m.err
}

// refresh starts to replace old, and returns a channel that is closed when that is done. It returns nil if there is
// nothing to wait for.
func (p *pool) refresh(old *members) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resolving != nil || p.members.Load() != old {
		return p.resolving
	}
	done := make(chan struct{})
	if p.client.tasks.Go(func() {
		p.resolve()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.resolving = nil
		close(done)
	}) {
		p.resolving = done
	}
	return p.resolving
}

// resolve updates the backends. Those that remain keep their health, and an origin whose lookup fails keeps its
// backends.
func (p *pool) resolve() {
	old := p.members.Load()
	found, errs := make([][]*backend, len(p.origins)), make([]error, len(p.origins))
	var lookups sync.WaitGroup
	for i, origin := range p.origins {
		known := slices.DeleteFunc(slices.Clone(old.backends), func(b *backend) bool { return b.origin != origin })
		if hasName(origin) {
			lookups.Go(func() { found[i], errs[i] = p.lookUp(origin, known) })
		} else if found[i] = known; len(known) == 0 {
			ip, _ := netip.ParseAddr(origin.Hostname()) // invalid for a Unix socket
			found[i] = []*backend{p.newBackend(origin, ip)}
		}
	}
	lookups.Wait()
	next := &members{backends: slices.Concat(found...), at: p.client.now()}
	for i, origin := range p.origins {
		if len(found[i]) == 0 {
			next.unresolved = append(next.unresolved, origins.Server(origin))
		}
	}
	if len(next.backends) == 0 {
		next.err = cmp.Or(errors.Join(errs...), errors.New("the origin has no address"))
	}
	p.members.Store(next)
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

// pick returns the best of the backends that allowed accepts, or nil if there is none. It prefers, in this order: an
// ejected backend that is due for a trial, one that is up, one that is reachable, one that is no fallback, and the
// fewest requests in flight.
func pick(backends []*backend, safe bool, allowed func(*backend) bool) (best *backend) {
	const fallback, down, dead = 1 << 60, 1 << 61, 1 << 62
	var least uint64
	for _, b := range backends {
		if !allowed(b) {
			continue
		}
		cost := uint64(len(b.slots))
		if !isUp(b) {
			if b.claimTrial(safe) {
				return b
			}
			if cost += down; b.down.Load()&unreachable != 0 {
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

// census returns the number of backends that are up, and the names of those that are down. It omits an address that has
// never worked while another of the same origin does, since many servers listen on only one of IPv4 and IPv6.
func (p *pool) census() (up int, down []string) {
	m := p.members.Load()
	for _, b := range m.backends {
		if isUp(b) {
			up++
		} else if b.worked.Load() || !slices.ContainsFunc(m.backends, func(other *backend) bool {
			return other.origin == b.origin && other.fallback != b.fallback && other.worked.Load() && isUp(other)
		}) {
			down = append(down, b.name)
		}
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
