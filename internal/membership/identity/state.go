package identity

import (
	"slices"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

// phase is the relation of a node to the store at its URL.
type phase uint8

const (
	unknown   phase = iota // the store has not responded yet
	serving                // the store is the one that the node's memory belongs to
	lost                   // the node waits for its store, or for an operator
	restoring              // the node waits for the end of a restore
	fenced                 // the node has missed a restore, and pauses for one check so that in-flight operations fail
	reloading              // a restore has ended, and the node must drop all that it derived from the old records
	replaced               // another file is at the store's path, and the node must restart
)

// state is what a node knows about its store.
type state struct {
	phase    phase
	problem  string      // why the store is lost; or while serving, how it differs from the cluster's
	known    instance    // the store that the node's memory belongs to, and that its writes are pinned to
	former   instance    // known, before the last restore
	seen     instance    // the store that was last found at the URL
	expected expectation // outlives the process; zero if the node has never used a store
	agreed   bool        // the node has once had the same store as its peers
}

// An event is an input of [state.step].
type event interface{ isEvent() }

type (
	// missing means that no store with an ID is at the URL.
	missing struct{ reason string }
	// found describes the store at the URL.
	found struct {
		instance
		place    uint32 // see creation
		reopened bool   // it is not the file that the node has open
		empty    bool   // it has no client records; needed only if state.isUnrelated
		members  []cluster.Member
	}
	// reloaded means that the node has done what the reloading phase requires.
	reloaded struct{}
	// announced means that the node can use its store, and has named it to the members.
	announced struct {
		members []cluster.Member
		at      time.Time
	}
)

func (missing) isEvent()   {}
func (found) isEvent()     {}
func (reloaded) isEvent()  {}
func (announced) isEvent() {}

// step returns the state after an event. It is a pure function.
func (s state) step(e event) state {
	switch e := e.(type) {
	case missing:
		s.phase = lost
		s.problem = e.reason
	case found:
		s.seen = e.instance
		s.expected = s.learnFromPeers(e)
		s.problem = s.whyLost(e)
		s.phase = s.phaseAfter(e)
		if s.known.id == "" && s.phase != lost && !e.reopened {
			s.known = e.instance
		}
	case reloaded:
		s.phase = serving
		s.former, s.known = s.known, s.seen
	case announced:
		s.problem = otherStore(e.members, s.former)
		if s.problem != "" {
			break
		}
		s.agreed = true
		if s.expected.id != s.known.id {
			s.expected = expectation{s.known.id, e.at.UnixMilli()}
		}
	}
	return s
}

func (s state) phaseAfter(f found) phase {
	switch {
	case s.problem != "":
		return lost
	case f.id.Restoring():
		return restoring // even in another file, because a restart would not help
	case f.reopened:
		return replaced
	case s.known.id == "" || s.known == f.instance:
		return serving
	case s.phase == serving:
		return fenced
	}
	return reloading
}

// whyLost returns the reason why f cannot stand in for the expected store, or "" if it can.
func (s state) whyLost(f found) string {
	switch {
	case f.displaces(s.expected):
		return "a node that did not know it has initialized an empty store in its place"
	case s.isUnrelated(f) && f.empty:
		return "another store without sessions is in its place"
	}
	return ""
}

// isUnrelated reports whether f is an unexpected store that only its contents can speak for or against.
func (s state) isUnrelated(f found) bool {
	_, automatic := f.id.creation()
	unexpected := s.expected.id != "" && s.expected.id != f.id
	return automatic && unexpected && !f.displaces(s.expected) && !f.isUsedByPeer()
}

// learnFromPeers returns the store to expect. It is that of a peer, if f has displaced it.
func (s state) learnFromPeers(f found) expectation {
	if s.expected.id != "" && s.expected.id != f.id {
		return s.expected
	}
	created, _ := f.id.creation()
	established := s.agreed || f.isUsedByPeer()
	for _, m := range f.members {
		expected := announcementOf(m.Meta).lost
		// A peer that returns from a long downtime expecting an old store must not halt a healthy cluster.
		credible := int64(m.Meta.Started) < created.at || !established
		if isPeer(m) && credible && f.displaces(expected) {
			return expected
		}
	}
	return s.expected
}

// displaces reports whether a node initialized f in place of the expected store. A file that was initialized elsewhere
// must have been moved here by an operator.
func (f found) displaces(expected expectation) bool {
	created, automatic := f.id.creation()
	unexpected := expected.id != "" && expected.id != f.id
	return automatic && unexpected && created.at > expected.since && created.place == f.place
}

func (f found) isUsedByPeer() bool {
	return slices.ContainsFunc(f.members, func(m cluster.Member) bool {
		return isPeer(m) && m.Meta.State == proto.Ready && announcementOf(m.Meta).uses == f.instance
	})
}

func isPeer(m cluster.Member) bool { return m.Alive && !m.Self }

// isForeign reports whether the node's memory is known to belong to another store than the one at the URL.
func (s state) isForeign() bool { return s.phase != unknown && s.phase != serving }

// announcement returns what the node gossips about its store.
func (s state) announcement() announcement {
	switch s.phase {
	case lost:
		return announcement{lost: s.expected}
	case restoring:
		return announcement{uses: s.seen}
	case replaced:
		return announcement{} // a program that never restarts must not keep peers from the new store
	default:
		return announcement{uses: s.known}
	}
}

// interval returns the time until the next check.
func (s state) interval() time.Duration {
	switch {
	case s.phase == lost:
		return lostInterval
	case s.agreed && (s.phase == serving || s.phase == replaced):
		return CheckInterval
	}
	return RetryInterval
}
