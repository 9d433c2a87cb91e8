package appcache

import (
	"context"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

// This file keeps a node's place in the roster, and its lease (Gray and Cheriton, 1989).
//
// A member with a lease knows that no write has returned without it. A lease lasts leaseTime from the *start* of
// whatever proves that, so a node that was paused meanwhile gains nothing. There are three proofs:
//
//   - A read of the roster, which still lists the member.
//   - For the leader, acknowledgements from all other members, since each would refuse it after a takeover. So the
//     caches outlive an outage of the store. This never revives a lease: all members may have been replaced since.
//   - For another member, a batch, which passes on the leader's lease. So usually only the leader reads the roster.

const (
	leaseTime = 2 * time.Second
	leaseWait = leaseTime + leaseTime/50 // the clocks' rates may differ
	// tickEvery is the unit of suspicion. Counting ticks keeps a node that was itself paused or starved of CPU time
	// from suspecting all others.
	tickEvery = 100 * time.Millisecond
	// doubtFor is how long after a lapse of its lease a node cannot tell whether a rollback has undone its removal.
	doubtFor = time.Minute
)

// phase is how far a node is in its life. It only advances.
type phase uint8

const (
	starting phase = iota // it passes calls on to the leader
	joining               // it is a member, or tries to become one
	leaving               // the others take its place
	stopping              // if there are no others, it saves the values
)

// standing is what a node knows of the roster, and what it has in consequence.
type standing struct {
	phase   phase
	stopped bool // Run has ended
	roster  roster
	replica replica
	leader  *leader // nil unless this node leads
	inbound inbound // from the leader, if that is another node

	term    context.Context // ends with the leader's term, and with this node's membership
	endTerm context.CancelFunc

	renewed time.Time // the start of the lease
	lapsed  time.Time // when a renewal last came too late
	from    time.Time // a founder serves nothing before then, since the former members may still complete writes

	readAt   time.Time // the start of the last read that has confirmed the roster
	storeErr error     // of the last use of the store
	// isAhead means that the store has gone back to an earlier roster. doubts means that this node may have been
	// removed by a roster that it has lost, and so may lack purges.
	isAhead, doubts bool

	registered map[proto.Sender]proto.Caching // see Options.Registered
	// The ticks for which the holders have not been registered, and for which this node has not had a working leader.
	orphaned, troubled int

	restored   snapshot  // for the lineage that this node is about to found
	progressed time.Time // the last step of a copy, or the start of a save, for which Leave waits
	stopErr    error     // why the last node could not save all written values
}

// view is what calls need of the standing, without its lock. It is immutable.
type view struct {
	log           *purgeLog // nil unless this node may serve checks while it has a lease
	renewed, from time.Time

	leader   string // its name; empty if there is none
	term     context.Context
	isApart  bool
	obstacle error // why this node cannot serve the caches at all
	isDown   bool  // it has had no working leader for a long time
}

// publish makes the standing visible to the calls. The caller holds s.mu.
func (s *Service) publish() {
	v := &view{renewed: s.renewed, from: s.from, term: s.term, isApart: s.roster.Apart, obstacle: s.obstacle()}
	v.isDown = s.troubled > downTicks
	if len(s.roster.Members) > 0 {
		v.leader = s.roster.Members[0].Node
	}
	// A node that is about to go without a wait for its lease must have given that up.
	isGoing := (s.leader == nil && s.phase >= leaving) || (s.leader != nil && s.leader.isFrozen)
	if s.replica.isComplete && !isGoing && !s.doubts && v.obstacle == nil {
		v.log = s.replica.log
	}
	s.view.Store(v)
}

// serves reports whether v.log has every purge that has returned.
func (v *view) serves(now time.Time) bool {
	return v.log != nil && !now.Before(v.from) && clock.Elapsed(v.renewed, now) < leaseTime
}

func (at *standing) isLeased(now time.Time) bool { return clock.Elapsed(at.renewed, now) < leaseTime }

// renew extends the lease to leaseTime after a moment.
func (at *standing) renew(from time.Time) {
	if !from.After(at.renewed) {
		return
	}
	if now := time.Now(); !at.renewed.IsZero() && !at.isLeased(now) {
		at.lapsed = now
	}
	at.renewed = from
}

// adopt moves on to a roster, if it is a later one. The caller holds s.mu, and calls publish.
func (s *Service) adopt(r roster) {
	old, self := s.roster, s.opts.Self
	if r.Version <= old.Version {
		return
	}
	s.roster = r
	s.isAhead = false
	s.orphaned = 0
	isNew := r.Lineage != old.Lineage || r.membership(self) != old.membership(self)
	if isNew || r.Term != old.Term {
		s.endTerm()
		s.term, s.endTerm = context.WithCancel(context.Background())
		s.leader = nil
		s.inbound = inbound{}
	}
	if isNew {
		s.forget()
	}
	leads := r.rank(self) == 0 || (r.Apart && s.opts.Serves)
	if leads && !s.stopped {
		s.lead(r)
	}
	s.restored = snapshot{}
	signal(s.wake)
}

// forget drops all that a node has from an earlier membership. The caller holds s.mu.
func (s *Service) forget() {
	s.replica = replica{log: newPurgeLog(s.roster.Lineage, s.roster.Parent)}
	s.replica.dropValues(&s.names, int(s.opts.MaxBytes))
	s.renewed, s.lapsed, s.from = time.Time{}, time.Time{}, time.Time{}
	s.doubts = false
}

// lead makes this node the leader of r, or keeps it so. The caller holds s.mu.
func (s *Service) lead(r roster) {
	now := time.Now()
	active := now
	if r.Waits {
		active = now.Add(leaseWait)
	}
	if s.leader == nil {
		begins := beginning{Term: r.Term, Floor: s.replica.log.floor}
		if !s.replica.isComplete {
			begins.Floor = r.Term
			s.from = active
			s.restored.applyTo(&s.replica, now)
		}
		s.replica.apply(change{Begins: &begins}, now)
		s.leader = &leader{replica: &s.replica, begins: begins, joiners: map[proto.Sender]bool{}}
		s.leader.loads = loads{s.replica.log, int(s.opts.MaxBytes / loadsPart / loadBytes), map[loadKey]*load{}}
	}
	for _, f := range s.leader.follow(s.term, r, active) {
		s.feeds.Go(func() { s.feed(f) })
	}
}

// RolledBack notifies s that the store has lost writes.
func (s *Service) RolledBack() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteRollback()
}

// noteRollback decides whether this node can go on after a rollback. It can if it has always had a lease. The caller
// holds s.mu.
func (s *Service) noteRollback() {
	now := time.Now()
	if s.replica.isComplete && (!s.isLeased(now) || now.Sub(s.lapsed) < doubtFor) {
		s.doubts = true
	}
}

// tick advances the counts of suspicion.
func (s *Service) tick() {
	registered, now := s.opts.Registered(), time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.registered = registered
	s.inbound.silent++
	works := s.inbound.silent <= takeoverTicks
	if s.leader != nil {
		consented := s.leader.tick(now)
		if !s.roster.Apart && s.isLeased(now) && clock.Elapsed(s.readAt, now) < s.opts.StaleIfError {
			s.renew(consented)
		}
		works = s.isLeased(now) && !slices.ContainsFunc(s.leader.followers, (*follower).isSilent)
	}
	s.troubled++
	if works {
		s.troubled = 0
	}
	s.orphaned++
	isRegistered := func(m member) bool { _, found := registered[m.sender()]; return found }
	if works || registered == nil || slices.ContainsFunc(s.roster.Members[:s.roster.Holders], isRegistered) {
		s.orphaned = 0
	}
	s.publish()
	s.reportProblems(now)
	signal(s.wake)
}
