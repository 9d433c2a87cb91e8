package appcache

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"

	"klatch/cluster"
	"klatch/internal/purge"
)

// This file serves the checks, by which a client learns what has been purged.

// maxListed limits the purged scopes of a check, and maxCarried those of a check that another call carries.
const maxListed, maxCarried = 16 << 10, 128

// Position says which purges a client knows of.
type Position struct {
	// Source says where the epoch comes from, as INCARNATION.TENANT~WITNESS. See [Service.vouchesFor].
	Source string `json:"source"`
	Epoch  uint64 `json:"epoch"`
}

// origin returns the part of a [Position.Source] that names a tenant and the incarnation of a node.
func origin(tenant string, incarnation uint64) string {
	return strconv.FormatUint(incarnation, 36) + "." + tenant
}

// position returns the position after some changes.
func (s *Service) position(tenant string, changes purge.Changes) Position {
	source, witness := origin(tenant, s.opts.Self.Incarnation), changes.Witness
	if changes.Epoch == 0 {
		witness = s.storeWitness()
	}
	if witness != "" {
		source += "~" + witness
	}
	return Position{source, changes.Epoch}
}

// storeWitness returns the witness of the epoch 0, which has no writer: a hash of the store's ID.
func (s *Service) storeWitness() string {
	members := s.members()
	if len(members) == 0 || members[0].Meta.StoreID == "" {
		return ""
	}
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(members[0].Meta.StoreID)) // never fails
	return strconv.FormatUint(hash.Sum64(), 36)
}

// vouchesFor reports whether a client's epoch is one of this store's, provided that this node has seen it there.
//
// The store may be an older copy, which uses the same epochs again for other purges. It is not if the epoch comes from
// this node, or from a member that this node knows. Then some node has been running ever since, and a running node
// detects a rollback. After a restart of all nodes, the epoch's witness decides; see [purge.Register.Witnessed].
func (s *Service) vouchesFor(tenant string, p Position) bool {
	from, witness, _ := strings.Cut(p.Source, "~")
	isOrigin := func(m cluster.Member) bool { return from == origin(tenant, m.Incarnation) }
	if from == origin(tenant, s.opts.Self.Incarnation) || slices.ContainsFunc(s.members(), isOrigin) {
		return true
	}
	if _, ofTenant, _ := strings.Cut(from, "."); ofTenant != tenant || witness == "" {
		return false
	}
	if p.Epoch == 0 {
		return witness == s.storeWitness()
	}
	return s.opts.Purges.Witnessed(Space(tenant), witness, p.Epoch)
}

// continues reports whether a client's epoch is one of this store's, and catches up with it.
func (s *Service) continues(ctx context.Context, tenant string, p Position) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	reached, err := s.opts.Purges.CatchUp(ctx, Space(tenant), p.Epoch)
	return reached && s.vouchesFor(tenant, p), err
}

// CheckRequest requests what has been purged since a position, which is zero in a client's first check.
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
	query := purge.Query{Since: req.Epoch, Limit: maxListed, Wanted: isNoClaim}
	if !continues {
		query.Limit = 0
	}
	changes, err := s.opts.Purges.Changes(ctx, Space(tenant), query)
	if err != nil {
		return CheckReply{}, fmt.Errorf("check: %w", err)
	}
	reply := CheckReply{Position: s.position(tenant, changes), Unstored: changes.Unstored}
	switch {
	case !continues || changes.AllUnstored:
		reply.Reset = true
		if req.Source != "" { // a process that has just started has nothing to drop
			s.names.resets.Add(1)
		}
	case changes.AllPurged:
		reply.Everything = true
		s.names.refetches.Add(1)
	default:
		reply.Purged = changes.Purged
	}
	return reply, nil
}

// CarriedCheck is like [Service.Check], for a check that another call carries. It uses only this node's memory. It
// returns false if that is not up to date, or if the reply would need more than a position and a few purged scopes.
func (s *Service) CarriedCheck(tenant string, from Position) (_ CheckReply, ok bool) {
	query := purge.Query{Since: from.Epoch, Limit: maxCarried, Wanted: isNoClaim}
	changes, current := s.opts.Purges.KnownChanges(Space(tenant), query)
	isSimple := !changes.AllPurged && !changes.AllUnstored && len(changes.Unstored) == 0
	if !current || !isSimple || changes.Epoch < from.Epoch || !s.vouchesFor(tenant, from) {
		return CheckReply{}, false
	}
	return CheckReply{Position: s.position(tenant, changes), Purged: changes.Purged}, true
}

// AwaitCarriedCheck is like [Service.CarriedCheck], but reads the store if necessary.
func (s *Service) AwaitCarriedCheck(ctx context.Context, tenant string, from Position) (_ CheckReply, ok bool) {
	if reply, ok := s.CarriedCheck(tenant, from); ok {
		return reply, true
	}
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	if continues, _ := s.continues(ctx, tenant, from); !continues {
		return CheckReply{}, false // the client's own check reports any error
	}
	if _, err := s.opts.Purges.Current(ctx, Space(tenant)); err != nil {
		return CheckReply{}, false
	}
	return s.CarriedCheck(tenant, from)
}
