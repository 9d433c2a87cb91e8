package appcache

import (
	"cmp"
	"errors"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// This file reports how the caches are doing.

// A node reports for so long that a call has failed, and that it has evicted a small written value.
const failureWarning, evictionWarning = time.Minute, 15 * time.Minute

var (
	errOldNodes  = errors.New("nodes of release 0.4 still serve them: upgrade or stop those")
	errNoGossip  = errors.New("this node has --gossip off, so it cannot reach their leader: turn gossip on")
	errNoStore   = errors.New("their members cannot change without the store: restore the connection to it")
	errNoMembers = errors.New("this node cannot reach a working leader: restore the connections between the nodes")
)

// Role is a node's part in the application caches.
type Role string

// The roles. A node that is no member has none.
const (
	Leader Role = "leader"
	Backup Role = "backup"
	Member Role = "member" // it serves checks, but has no values, or not all of them yet
	Apart  Role = "apart"  // it is one of several nodes without gossip
)

// Status returns this node's role, and the names of the nodes that have all written values: the leader, and its backup
// if it has one. A node without the HTTP API knows none.
func (s *Service) Status() (role Role, holders []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, rank := s.roster, s.roster.rank(s.opts.Self)
	if !s.opts.Serves {
		return "", nil
	}
	for _, m := range r.Members[:r.Holders] {
		holders = append(holders, m.Node)
	}
	switch {
	case r.Apart:
		role = Apart
	case rank >= 0 && rank < r.Holders:
		role = []Role{Leader, Backup}[rank]
	case rank >= 0 && s.replica.isComplete:
		role = Member
	}
	return role, holders
}

// obstacle returns why this node cannot serve the caches, however long a call waits. The caller holds s.mu.
func (s *Service) obstacle() error {
	r := s.roster
	switch {
	case s.stopped, (s.phase == stopping || !s.opts.Serves) && r.Holders == 0 && !r.Apart: // it will found no lineage
		return errNoLeader
	case s.hasOldNodes():
		return errOldNodes
	case !s.opts.Gossips && r.Holders > 0 && s.registered[r.Members[0].sender()] == proto.CachingWithGossip:
		return errNoGossip
	}
	return nil
}

// reportProblems updates the node's problems. A node whose applications use no cache has none. The caller holds s.mu.
func (s *Service) reportProblems(now time.Time) {
	v, failed := s.view.Load(), s.lastFailed.Load()
	cause := cmp.Or(v.obstacle, errNoMembers)
	if v.obstacle == nil && s.storeErr != nil {
		cause = errNoStore
	}
	s.opts.Problems.SetIf(failed != nil && now.Sub(*failed) < failureWarning && (v.isDown || v.obstacle != nil),
		health.CacheUnavailable, "calls to the application caches fail, because %v", cause)

	evicted := s.names.evictedSmall.Load()
	s.opts.Problems.SetIf(evicted != nil && now.Sub(*evicted) < evictionWarning, health.CacheFull,
		"the application caches are full of small written values, and have evicted some, which may be locks or "+
			"counters: raise --memory on all nodes, or give such values shorter TTLs")
}
