// Package appcache is the nodes' part of the application caches, which the clients for other languages offer.
// docs/contributing/cache-protocol.md specifies the clients' part.
//
// An application keeps values in its own memory, and validates them as a node validates those of a Go cache: by the
// generations of package purge. It cannot receive notifications, so it pulls them instead.
//
//   - Check returns what has been purged since the epoch that the client knows. Each web request needs one, which
//     another of its calls can carry (check.go).
//   - Get reads a value at the owner of its key (see [cluster.Owner]). If the owner has none, one client gets a lease
//     to load the value, and the others wait (Nishtala et al., "Scaling Memcache at Facebook", 2013).
//   - Fill gives the owner that value, unless an invalidation has overtaken the load.
//   - Put runs a write, such as a set or an increment, at the key's owner (register.go).
//   - Invalidate is a purge.
//   - Join and Leave move the written values to their new owners (handover.go).
//
// All application caches of a tenant share one purge epoch. One check therefore covers them all, and no number of
// names adds records to the store. Values never reach the store, and no node ever waits for a client.
package appcache

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/purge"
	"klatch/proto"
)

// storeWait is how long a call waits for the store's purge generations. If they are late, the client does better to run
// its load function.
const storeWait = 1500 * time.Millisecond

// Options configure a [Service]. All fields are required.
type Options struct {
	Self   proto.Sender
	Peers  cluster.Peers
	Purges *purge.Register // with [IsSpace] as its option Logged, and [Service.Renew] in its option Renew
	// MaxBytes limits the memory for the values, leases and waiters of the keys that this node owns.
	MaxBytes uint64
}

// Service serves the application caches of all tenants on one node. It is safe for concurrent use.
//
// Its methods take a tenant's storage space. They return [ErrInvalid] for a malformed request, and the store's errors.
type Service struct {
	opts  Options
	names names
	owner *owner
	moves moves
	trim  chan struct{} // has an element if the purge logs are too long

	gets   operation[getCall, Item]
	fills  operation[fillCall, outcome]
	writes operation[writeCall, written]
}

// New returns a service without any values.
func New(opts Options) *Service {
	s := &Service{opts: opts, trim: make(chan struct{}, 1)}
	s.owner = newOwner(opts.Purges, &s.names, opts.MaxBytes)
	s.gets = operation[getCall, Item]{s, getMethod, s.owner.get}
	s.fills = operation[fillCall, outcome]{s, fillMethod, s.owner.fill}
	s.writes = operation[writeCall, written]{s, writeMethod, s.owner.write}
	return s
}

// Space returns the name under which a tenant's application caches store their purge generations.
func Space(tenant string) string { return tenant + proto.ApplicationCaches }

// IsSpace reports whether space is a result of [Space].
func IsSpace(space string) bool { return strings.HasSuffix(space, proto.ApplicationCaches) }

// members returns the members, live or failed, that share this node's store.
func (s *Service) members() []cluster.Member {
	all := s.opts.Peers.Members()
	self := slices.IndexFunc(all, func(m cluster.Member) bool { return m.Name == s.opts.Self.Node })
	if self < 0 {
		return nil
	}
	storeID := all[self].Meta.StoreID
	return slices.DeleteFunc(all, func(m cluster.Member) bool { return m.Meta.StoreID != storeID })
}

// InvalidateRequest purges keys, tags or whole caches.
type InvalidateRequest struct {
	Scopes []string `json:"scopes"`
	// Caches has the scope of each cache that Scopes belong to; see [purge.Invalidation.Covers]. It may be empty.
	Caches []string `json:"caches"`
}

// Invalidate purges scopes. Once it has succeeded, every check lists them. If it fails, the nodes retry the purge.
func (s *Service) Invalidate(ctx context.Context, tenant string, req InvalidateRequest) error {
	if err := req.validate(); err != nil {
		return err
	}
	_, err := s.owner.invalidate(ctx, tenant, purge.Invalidation{Scopes: req.Scopes, Covers: req.Caches})
	return err
}

// Renew implements purge.Options.Renew. A compaction invalidates no entry, but the purge logs have grown. Trimming them
// takes a visit to each entry, so it waits until they have one surplus scope for each. An invalidation thus costs the
// same, however many values are cached.
func (s *Service) Renew(space string) {
	if IsSpace(space) && s.opts.Purges.LogExcess() > s.owner.size() {
		select {
		case s.trim <- struct{}{}:
		default:
		}
	}
}

// Run ends other nodes' claims and trims the purge logs as needed, until ctx is done. It also frees the memory of
// expired and invalidated values and leases once a minute.
func (s *Service) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { s.owner.endRivalClaims(ctx) })
	tasks.Go(func() { s.owner.settleTenants(ctx) })
	tasks.Go(func() {
		for {
			select {
			case <-s.trim:
				s.opts.Purges.TrimLogs(s.owner.sweep)
			case <-ctx.Done():
				return
			}
		}
	})
	for clock.AwaitTick(ctx, time.Minute) == nil {
		s.opts.Purges.TrimLogs(s.owner.sweep)
		s.names.sweep()
	}
}

// RemoveTenant frees the memory of a deleted tenant.
func (s *Service) RemoveTenant(tenant string) {
	if s.names.removeTenant(tenant) {
		s.owner.removeTenant(tenant)
	}
}
