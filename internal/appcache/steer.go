package appcache

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
)

// This file carries out the steps of plan.go, and lets a node come and go.

const (
	// readEvery is how often a node reads the roster, unless it is a member that receives its leader's batches.
	readEvery  = 500 * time.Millisecond
	quietTicks = 3
	// stepTimeout bounds one call to the store or to a peer.
	stepTimeout = 2 * time.Second
	// joinTimeout is how long a node's readiness waits for its membership. It passes its calls on meanwhile.
	joinTimeout = 2 * time.Second
	// leaveTimeout is how long a stopping node waits for the others, unless a copy or a save is making progress.
	leaveTimeout = 15 * time.Second
)

var (
	joinMethod = cluster.Method[proto.Sender, struct{}]{Name: "roster.join", Private: true}
	// rosterMethod gives a node a roster that has been stored.
	rosterMethod = cluster.Method[roster, struct{}]{Name: "roster.adopt", Private: true}
)

// steer reads and changes the roster as needed, until ctx is done.
func (s *Service) steer(ctx context.Context) {
	var lastRead time.Time
	for {
		s.mu.Lock()
		isFed := s.leader == nil && s.inbound.next > 0 && s.inbound.silent <= quietTicks
		isWaiting := s.phase != joining && s.leader == nil && s.roster.rank(s.opts.Self) >= 0
		needsLease := s.leader != nil && s.readAt.Before(s.leader.began)
		s.mu.Unlock()
		if !isFed && (isWaiting || needsLease || time.Since(lastRead) >= readEvery-tickEvery/2) {
			lastRead = time.Now()
			_, _ = s.read(ctx) // the standing has the error
		}
		s.takeStep(ctx)
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) takeStep(ctx context.Context) {
	s.mu.Lock()
	var next step
	if s.storeErr == nil { // a leader must not freeze for a change that it cannot store
		next = s.plan(time.Now())
		s.publish()
	}
	base := s.roster
	s.mu.Unlock()
	switch next.kind {
	case nothing:
	case propose:
		if s.propose(ctx, base, next.next) && next.next.Term != base.Term {
			s.announce(ctx)
		}
	case found:
		s.found(ctx, base, next.next)
	case save:
		s.save(ctx, base, next.next)
	case join:
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		_, _ = cluster.Call(ctx, s.opts.Peers, base.Members[0].Node, joinMethod, s.opts.Self) // repeated at each tick
	}
}

// read reads the roster, adopts it, and renews the lease. It returns the record's CAS.
func (s *Service) read(ctx context.Context) (store.CAS, error) {
	s.mu.Lock()
	known, began := s.roster, time.Now()
	s.mu.Unlock()
	stored, cas, err := roster{}, store.CAS(0), errPaused
	if !s.opts.Paused() {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		stored, cas, err = readRoster(ctx, s.opts.Store)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storeErr = err
	switch {
	case err != nil:
	case stored.Version > known.Version || stored.ID == known.ID:
		s.roster.Waits = s.roster.Waits || (stored.Version == 0 && stored.Waits) // the record is corrupt
		s.confirm(stored, began)
	case s.roster.ID == known.ID:
		s.isAhead = true
		s.noteRollback()
		// Another founder may have completed writes, which this node lacks.
		s.doubts = s.doubts || (stored.Lineage != "" && stored.Lineage != known.Lineage)
	}
	return cas, err
}

// confirm takes a roster that the store has had after a moment. The caller holds s.mu.
func (s *Service) confirm(r roster, after time.Time) {
	s.adopt(r)
	if r.ID == s.roster.ID {
		s.readAt = after
		s.isAhead = false
		s.renew(after)
	}
	s.publish()
}

// propose replaces the roster base with next, and reports whether that has certainly succeeded.
func (s *Service) propose(ctx context.Context, base, next roster) bool {
	cas, err := s.read(ctx)
	s.mu.Lock()
	// After a rollback, a node that has found the earlier roster may have a lease.
	isCurrent := s.roster.ID == base.ID && (!s.isAhead || next.Waits)
	s.mu.Unlock()
	if err != nil || !isCurrent {
		return false
	}
	next.Version, next.ID = base.Version+1, newID()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	began := time.Now()
	err = writeRoster(ctx, s.opts.Store, next, cas)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.confirm(next, began)
	} else if !errors.Is(err, store.ErrConflict) {
		s.storeErr = err // until the next read, which also shows the outcome
	}
	return err == nil
}

// announce tells the successor of this node that it leads. It would otherwise first wait for a batch.
func (s *Service) announce(ctx context.Context) {
	s.mu.Lock()
	r := s.roster
	s.mu.Unlock()
	if r.rank(s.opts.Self) < 0 && len(r.Members) > 0 {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		_, _ = cluster.Call(ctx, s.opts.Peers, r.Members[0].Node, rosterMethod, r)
	}
}

// serveRoster serves rosterMethod.
func (s *Service) serveRoster(_ context.Context, r roster) (struct{}, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.adopt(r)
	s.publish()
	return struct{}{}, nil
}

// serveJoin serves joinMethod. It first calls the node back, since writes would stall for a member that it cannot reach.
func (s *Service) serveJoin(ctx context.Context, node proto.Sender) (struct{}, error) {
	s.mu.Lock()
	r := s.roster
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if _, err := cluster.Call(ctx, s.opts.Peers, node.Node, rosterMethod, r); err != nil {
		return struct{}{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil || s.roster.Apart || time.Now().Before(s.leader.active) || s.storeErr != nil {
		return struct{}{}, errChanging
	}
	if s.roster.rank(node) < 0 {
		s.leader.joiners[node] = true
		signal(s.wake)
	}
	return struct{}{}, nil
}

// advance moves on to a later phase.
func (s *Service) advance(to phase) {
	registered := s.opts.Registered()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.phase = max(s.phase, to)
	s.registered = registered
	s.publish()
	signal(s.wake)
}

// Join makes this node a member, and waits a moment for that. Call it before the node becomes ready.
func (s *Service) Join(ctx context.Context) {
	if !s.opts.Serves {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	s.advance(joining)
	for v := s.view.Load(); v.log == nil && v.obstacle == nil && clock.Sleep(ctx, retryPause) == nil; {
		v = s.view.Load()
	}
}

// BeginLeave lets the other members take this node's place. It does not wait, and the node still serves all calls.
func (s *Service) BeginLeave() { s.advance(leaving) }

// Leave ends this node's membership. The last node saves the values in the store. Leave returns an error unless the
// written values are safe elsewhere. Call it before the node stops serving, while Run is running.
func (s *Service) Leave(ctx context.Context) error {
	s.advance(stopping)
	waiting, progress := time.Now(), s.progress.Load()
	for {
		if latest := s.progress.Load(); latest != progress {
			waiting, progress = time.Now(), latest
		}
		s.mu.Lock()
		isMember, storeErr, err := s.roster.rank(s.opts.Self) >= 0, s.storeErr, s.stopErr
		givesUp := time.Since(waiting) > leaveTimeout || (storeErr != nil && time.Since(waiting) > readEvery)
		if isMember && givesUp && s.isOnlyHolder() {
			err = errors.Join(errors.New("no other node has taken them over"), err, storeErr)
		}
		s.mu.Unlock()
		if isMember && !givesUp && clock.Sleep(ctx, retryPause) == nil {
			continue
		}
		if err != nil {
			return fmt.Errorf("written values of the application caches are lost: %w", err)
		}
		return ctx.Err()
	}
}

// isOnlyHolder reports whether this node has written values that no other is known to have. The caller holds s.mu.
func (s *Service) isOnlyHolder() bool {
	if !s.hasWrittenValues() {
		return false
	}
	if s.leader == nil {
		return s.inbound.silent > takeoverTicks
	}
	if s.roster.Holders < 2 {
		return true
	}
	backup := s.leader.followers[0]
	return backup.isSilent() || backup.isLeaving
}

func (at *standing) hasWrittenValues() bool {
	values := at.replica.values
	return values.bytes() > values.lists[loadClass].bytes
}
