// Package appcache is the nodes' part of the application caches, which the clients for other languages offer.
// docs/contributing/cache-protocol.md specifies the clients' part.
//
// An application keeps values in its own memory, and validates them as a node validates those of a Go cache: by the
// generations of package purge. It cannot receive notifications, so it pulls them instead.
//
//   - Check returns what has been purged since the epoch that the client knows. Each web request needs one.
//   - Get asks the owner of a key (see [cluster.Owner]) for its value. If the owner has none, one client gets a lease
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
	"fmt"
	"slices"
	"strconv"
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

	gets   operation[getCall, Item]
	fills  operation[fillCall, outcome]
	writes operation[writeCall, written]
}

// New returns a service without any values.
func New(opts Options) *Service {
	s := &Service{opts: opts}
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

// Position says which purges a client knows of.
type Position struct {
	// Source names the tenant, and the incarnation of the node, that the epoch comes from. See [Service.continues].
	Source string `json:"source"`
	Epoch  uint64 `json:"epoch"`
}

// source returns the [Position.Source] of a node's epochs.
func source(tenant string, incarnation uint64) string {
	return strconv.FormatUint(incarnation, 36) + "." + tenant
}

// continues reports whether a client's epoch is one of this store's, and if so, catches up with it.
//
// An epoch alone does not prove that. If an older copy of the store is put back while no node runs, nobody notices, and
// the store uses the same epochs again for other purges. But an application may have kept running. So its epoch must
// come from this node, or from a member that this node knows. Then some node has been running ever since, and a running
// node detects a rollback.
func (s *Service) continues(ctx context.Context, tenant string, p Position) (bool, error) {
	if p.Source != source(tenant, s.opts.Self.Incarnation) {
		isSource := func(m cluster.Member) bool { return p.Source == source(tenant, m.Incarnation) }
		if !slices.ContainsFunc(s.members(), isSource) {
			return false, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	return s.opts.Purges.CatchUp(ctx, Space(tenant), p.Epoch)
}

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

// CheckRequest asks what has been purged since a position, which is zero in a client's first check.
type CheckRequest struct {
	Position
	Application string `json:"application"`
	// Hits has the reads that each cache has served from the client's memory since its last report.
	Hits map[string]uint32 `json:"hits"`
}

// CheckReply has the client's new position, and the purges that lead there.
type CheckReply struct {
	Position
	Purged   map[string]uint64 `json:"purged,omitempty"`   // the generation of each scope
	Unstored []string          `json:"unstored,omitempty"` // scopes whose invalidation has failed, and is retried
	// Everything takes the place of Purged: any value from an earlier epoch may have been purged.
	Everything bool `json:"everything,omitempty"`
	// Reset means that the client must drop all of its values and epochs. The new epoch may even be lower.
	Reset bool `json:"reset,omitempty"`
}

// Check returns what has been purged. That includes every invalidation that has returned before the call, on any node.
func (s *Service) Check(ctx context.Context, tenant string, req CheckRequest) (CheckReply, error) {
	if err := req.validate(); err != nil {
		return CheckReply{}, err
	}
	s.names.checks.Add(1)
	for cache, hits := range req.Hits {
		s.names.of(tenant, Name{req.Application, cache}).localHits.Add(uint64(hits))
	}
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	continues, err := s.continues(ctx, tenant, req.Position)
	if err != nil {
		return CheckReply{}, fmt.Errorf("check: %w", err)
	}
	changes, err := s.opts.Purges.Changes(ctx, Space(tenant), req.Epoch, isNoClaim)
	if err != nil {
		return CheckReply{}, fmt.Errorf("check: %w", err)
	}
	reply := CheckReply{
		Position: Position{source(tenant, s.opts.Self.Incarnation), changes.Epoch},
		Unstored: changes.Unstored, Reset: !continues || changes.AllUnstored,
	}
	if !reply.Reset {
		reply.Purged = changes.Purged
		reply.Everything = changes.AllPurged
	}
	return reply, nil
}

// Invalidate purges scopes. Once it has succeeded, every check lists them. If it fails, the nodes retry the purge.
func (s *Service) Invalidate(ctx context.Context, tenant string, scopes []string) error {
	if err := validateScopes("scopes", scopes, 1, purge.MaxScopes); err != nil {
		return err
	}
	_, err := s.owner.invalidate(ctx, 0, tenant, scopes)
	return err
}

// Renew implements purge.Options.Renew. It ignores a space that has no application caches.
func (s *Service) Renew(space string) {
	if IsSpace(space) {
		s.owner.sweep(func(tenant string) bool { return Space(tenant) == space })
	}
}

// Run ends other nodes' claims as needed, and frees the memory of expired and invalidated values and leases once a
// minute, until ctx is done.
func (s *Service) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { s.owner.endRivalClaims(ctx) })
	for clock.AwaitTick(ctx, time.Minute) == nil {
		s.owner.sweep(func(string) bool { return true })
		s.names.sweep()
	}
}

// RemoveTenant frees the memory of a deleted tenant.
func (s *Service) RemoveTenant(tenant string) {
	if s.names.removeTenant(tenant) {
		s.owner.removeTenant(tenant)
	}
}
