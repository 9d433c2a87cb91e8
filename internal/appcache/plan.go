package appcache

import (
	"maps"
	"slices"
	"time"

	"klatch/proto"
)

// This file decides how the roster should change. It has no I/O. A wrong suspicion costs time, but never a promise.

const (
	// The leader removes a member that is silent for removalTicks, and the backup replaces a leader after takeoverTicks.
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

// step is what a node does next about the roster.
type step struct {
	kind stepKind
	next roster // to propose
}

type stepKind uint8

const (
	nothing stepKind = iota
	propose
	found // propose, with the saved values if there are any
	save  // propose, after saving the values
	join  // ask the leader
)

// plan returns this node's next step. The caller holds s.mu.
func (s *Service) plan(now time.Time) step {
	r, self := s.roster, s.opts.Self
	rank := r.rank(self)
	switch {
	case s.phase == starting:
		return step{}
	case rank == 0:
		return s.planAsLeader(now)
	case rank > 0 && rank < r.Holders:
		if s.inbound.silent <= takeoverTicks && !s.opts.Exited(r.Members[0].sender()) {
			return step{}
		}
		return step{propose, r.without(func(m member) bool { return m == r.Members[0] }).waiting()}
	case s.phase >= leaving || s.registered == nil || s.hasOldNodes():
		return step{}
	case r.Apart && s.needsApart():
		if s.isAhead {
			return step{propose, r.apart()}
		}
		return step{}
	}
	isPredecessor := r.Holders == 1 && r.Members[0].Node == self.Node
	if r.Holders == 0 || isPredecessor || s.orphaned > orphanTicks {
		next := r.foundedBy(self)
		next.Waits = next.Waits || s.isAhead
		return step{found, next}
	}
	if rank < 0 && s.opts.Gossips {
		return step{kind: join}
	}
	return step{}
}

func (s *Service) planAsLeader(now time.Time) step {
	l, r := s.leader, s.roster
	suspects := l.suspects(s.opts.Exited)
	switch {
	case s.hasOldNodes():
		return step{propose, r.ended().waiting()}
	case s.doubts:
		return step{propose, r.foundedBy(s.opts.Self)}
	case len(suspects) > 0 || s.isAhead:
		return step{propose, r.without(func(m member) bool { return slices.Contains(suspects, m) }).waiting()}
	case now.Before(l.active):
		return step{} // any other change would let the next leader forget the wait
	}
	r.Waits = false
	switch {
	case !s.opts.Gossips && len(s.registered) > 1:
		return l.afterFreeze(step{propose, r.apart()})
	case len(l.joiners) > 0:
		return step{propose, r.with(slices.Collect(maps.Keys(l.joiners))...)}
	case s.replica.log.position() > r.Limit-epochBlock/2:
		r.Limit += epochBlock
		return step{propose, r}
	}
	return s.planMoves(r)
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
		return l.afterFreeze(step{save, r.ended()})
	default:
		return step{}
	}
	for _, f := range heirs {
		l.startCopy(f)
	}
	isCopying := slices.ContainsFunc(heirs, func(f *follower) bool { return !f.holds })
	holdersMayGo := !isCopying || (heirs[len(heirs)-1].copyTicks > secondCopyTicks && (!leaves || heirs[0].holds))
	next := r.without(func(m member) bool {
		if m == r.Members[0] {
			return leaves && holdersMayGo
		}
		return l.follower(m).isLeaving && (holdersMayGo || r.rank(m.sender()) >= r.Holders)
	})
	next.Holders = 1
	if len(next.Members) > 1 && l.follower(next.Members[1]).holds {
		next.Holders = 2
	}
	switch {
	case next.Term != r.Term:
		return l.afterFreeze(step{propose, next})
	case len(next.Members) != len(r.Members) || next.Holders != r.Holders || l.isFrozen:
		return step{propose, next}
	}
	return step{}
}

// hasOldNodes reports whether a node without a roster serves the caches. Neither kind receives the other's purges.
func (at *standing) hasOldNodes() bool { return at.hasRegistered(proto.CachingWithoutRoster) }

// needsApart reports whether there are several nodes that cannot replicate.
func (at *standing) needsApart() bool {
	return len(at.registered) > 1 && at.hasRegistered(proto.CachingWithoutGossip)
}

func (at *standing) hasRegistered(wanted proto.Caching) bool {
	for _, caching := range at.registered {
		if caching == wanted {
			return true
		}
	}
	return false
}
