package appcache

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"klatch/proto"
)

// This file decides how the roster should change. A wrong suspicion costs time, but never a promise.

const (
	// The leader removes a silent member after removalTicks, and the backup replaces a leader after takeoverTicks.
	// A leader that would be left with a minority waits longer. In a partition, the larger side thus gets the caches.
	removalTicks, takeoverTicks, minorityTicks = 10, 15, 25
	// Any other node lacks the written values, so it replaces the holders only if they have not been registered for
	// orphanTicks. That lets them register again after all nodes have been starved of CPU time.
	orphanTicks = 30
	// secondCopyTicks is how long a leaving holder stays for a new backup's copy, once another holder has the values.
	secondCopyTicks = 100
	// downTicks is longer than any change of the roster takes. After it, calls no longer wait for a leader.
	downTicks = 50
)

// step changes the roster, or asks the leader to. It runs without Service.mu.
type step func(context.Context)

// plan returns this node's next step, or nil. The caller holds s.mu.
func (s *Service) plan() step {
	r, self := s.roster, s.opts.Self
	rank := r.rank(self)
	switch {
	case s.phase == starting || s.storeErr != nil: // a leader must not freeze for a change that it cannot store
		return nil
	case rank == 0:
		return s.planAsLeader()
	case rank > 0 && rank < r.Holders && s.isSuspect(r.Members[0], s.inbound.silent, takeoverTicks):
		return s.forcing(r.without(r.Members[0]))
	case (rank > 0 && rank < r.Holders) || s.phase >= leaving || s.registered == nil || s.hasOldNodes():
		return nil
	case r.Apart && len(s.registered) > 1 && s.hasRegistered(proto.CachingWithoutGossip) && !s.isAhead:
		return nil
	case r.Holders == 0 || s.orphaned > orphanTicks || (r.Holders == 1 && r.Members[0].Node == self.Node):
		next := r.foundedBy(self)
		next.Waits = next.Waits || s.isAhead
		return func(ctx context.Context) { s.found(ctx, r, next) }
	case rank < 0 && s.opts.Gossips:
		return func(ctx context.Context) { _ = notify(ctx, s, r.Members[0].Node, joinMethod, self) } // at each tick
	}
	return nil
}

func (s *Service) planAsLeader() step {
	l, r, suspects := s.leader, s.roster, s.suspects()
	r.Waits = false
	switch {
	case s.hasOldNodes():
		return s.forcing(r.ended())
	case s.doubts:
		return s.proposing(r.foundedBy(s.opts.Self))
	case len(suspects) > 0 || s.isAhead:
		return s.forcing(r.without(suspects...))
	case time.Now().Before(l.active):
		return nil // any other change would let the next leader forget the wait
	case !s.opts.Gossips && len(s.registered) > 1:
		return l.afterFreeze(s.proposing(roster{Lineage: newID(), Limit: r.Limit, Apart: true}))
	case len(l.joiners) > 0:
		return s.proposing(r.with(slices.Collect(maps.Keys(l.joiners))...))
	case l.log.latest > r.Limit-epochBlock/2:
		r.Limit += epochBlock
		return s.proposing(r)
	}
	return s.planMoves(r)
}

func (s *Service) proposing(next roster) step {
	base := s.roster
	return func(ctx context.Context) { s.propose(ctx, base, next) }
}

// forcing is like proposing, for a change without the consent of all members.
func (s *Service) forcing(next roster) step {
	next.Waits = true
	return s.proposing(next)
}

// isSuspect reports whether a member seems to have failed. Gossip knows at once if its process has exited.
func (s *Service) isSuspect(m member, silent, limit int) bool {
	return silent > limit || (silent > quietTicks && s.opts.Unreachable(m.sender()))
}

// suspects returns the members that the leader should remove.
func (s *Service) suspects() (members []member) {
	limit, quiet := removalTicks, 0
	for _, f := range s.leader.followers {
		if f.silent > quietTicks {
			quiet++
		}
	}
	if 2*quiet > len(s.roster.Members) {
		limit = minorityTicks
	}
	for _, f := range s.leader.followers {
		if s.isSuspect(f.member, f.silent, limit) {
			members = append(members, f.member)
		}
	}
	return members
}

// planMoves starts the copies for new holders, and lets the leaving members go once those are complete.
func (s *Service) planMoves(r roster) step {
	l, leaves := s.leader, s.phase >= leaving
	heirs := slices.DeleteFunc(slices.Clone(l.followers), func(f *follower) bool { return f.isLeaving })
	switch {
	case !leaves:
		heirs = heirs[:min(len(heirs), 1)]
	case len(heirs) > 0:
		heirs = heirs[:min(len(heirs), 2)]
	case s.phase == stopping: // the others stay until then, because an embedded store may need them
		if !l.isFrozen { // further attempts are no progress, or a store that refuses writes would prevent the stop
			s.progressed = time.Now()
		}
		return l.afterFreeze(func(ctx context.Context) { s.save(ctx, r) })
	default:
		return nil
	}
	holdersMayGo := true
	for i, f := range heirs {
		f.startCopy()
		isSecondCopy := i > 0 || !leaves
		holdersMayGo = holdersMayGo && (f.holds || (isSecondCopy && f.copyTicks > secondCopyTicks))
	}
	var going []member
	for rank, m := range r.Members {
		isLeaving := (rank == 0 && leaves) || (rank > 0 && l.follower(m).isLeaving)
		if isLeaving && (holdersMayGo || rank >= r.Holders) {
			going = append(going, m)
		}
	}
	next := r.without(going...)
	next.Holders = 1
	if len(next.Members) > 1 && l.follower(next.Members[1]).holds {
		next.Holders = 2
	}
	switch {
	case next.Term != r.Term:
		if s.stopErr = nil; l.follower(next.Members[0]).lacks {
			s.stopErr = errors.New("the next leader has had no room for all: give it as much memory as this node")
		}
		return l.afterFreeze(s.proposing(next))
	case len(going) > 0 || next.Holders != r.Holders || l.isFrozen:
		return s.proposing(next)
	}
	return nil
}

// hasOldNodes reports whether a node without a roster serves the caches. Neither kind receives the other's purges.
func (at *standing) hasOldNodes() bool { return at.hasRegistered(proto.CachingWithoutRoster) }

func (at *standing) hasRegistered(wanted proto.Caching) bool {
	return slices.Contains(slices.Collect(maps.Values(at.registered)), wanted)
}
