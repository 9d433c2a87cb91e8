package appcache

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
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
	// leaveTimeout is how long a stopping node waits for the others or for its save, unless a copy is making progress.
	leaveTimeout = 15 * time.Second
)

var (
	joinMethod = cluster.Method[proto.Sender, struct{}]{Name: "roster.join", Private: true}
	// rosterMethod gives a node a roster that has been stored.
	rosterMethod = cluster.Method[roster, struct{}]{Name: "roster.adopt", Private: true}

	rosterKey = proto.RosterKey(proto.DefaultTenant)
	errPaused = fmt.Errorf("%w: this node has stopped using it", store.ErrUnavailable)
)

// steer reads and changes the roster as needed, until ctx is done.
func (s *Service) steer(ctx context.Context) {
	for lastRead := (time.Time{}); ; {
		s.mu.Lock()
		isFed := s.inbound.next > 0 && s.inbound.silent <= quietTicks && s.phase == joining
		s.mu.Unlock()
		if !isFed && time.Since(lastRead) >= readEvery-tickEvery/2 {
			lastRead = time.Now()
			_, _ = s.read(ctx) // the standing has the error
		}
		s.mu.Lock()
		next := s.plan()
		s.publish()
		s.mu.Unlock()
		if next != nil {
			next(ctx)
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) currentRoster() roster {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.roster
}

// read reads the roster, adopts it, and renews the lease. It returns the record's CAS. A record that is missing or
// corrupt counts as a rollback to the version zero.
func (s *Service) read(ctx context.Context) (store.CAS, error) {
	known, began := s.currentRoster(), time.Now()
	record, err := store.Record{}, errPaused
	if !s.opts.Paused() {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		record, err = s.opts.Store.Get(ctx, rosterKey)
	}
	var stored roster
	if json.Unmarshal(record.Value, &stored) != nil || uint(stored.Holders) > uint(min(2, len(stored.Members))) {
		stored = roster{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storeErr = unlessLost(err)
	switch {
	case s.storeErr != nil:
	case stored.Version > known.Version || stored.ID == known.ID:
		s.confirm(stored, began)
	case s.roster.ID == known.ID:
		s.isAhead = true
		s.noteRollback()
		// Another founder may have completed writes, which this node lacks.
		s.doubts = s.doubts || (stored.Lineage != "" && stored.Lineage != known.Lineage)
	}
	return cmp.Or(record.CAS, store.Absent), s.storeErr
}

// unlessLost returns the error of a read, or nil if that only says that the record is missing or corrupt.
func unlessLost(err error) error {
	if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrCorrupt) {
		return nil
	}
	return err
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
	encoded, _ := json.Marshal(next) // never fails
	writing, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	began := time.Now()
	_, err = s.opts.Store.Put(writing, rosterKey, encoded, store.PutOptions{CAS: cas, TTL: store.Forever})
	s.mu.Lock()
	if err == nil {
		s.confirm(next, began)
	} else if !errors.Is(err, store.ErrConflict) {
		s.storeErr = err // until the next read, which also shows the outcome
	}
	s.mu.Unlock()
	if err == nil && next.Holders > 0 && next.rank(s.opts.Self) < 0 {
		_ = notify(ctx, s, next.Members[0].Node, rosterMethod, next) // or the successor reads it a little later
	}
	return err == nil
}

// notify makes a call that has no reply.
func notify[C any](ctx context.Context, s *Service, node string, method cluster.Method[C, struct{}], c C) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_, err := cluster.Call(ctx, s.opts.Peers, node, method, c)
	return err
}

// serveRoster serves rosterMethod.
func (s *Service) serveRoster(_ context.Context, r roster) (struct{}, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.adopt(r)
	s.publish()
	return struct{}{}, nil
}

// serveJoin serves joinMethod. It first calls the node back, since an unreachable member would stall the writes.
func (s *Service) serveJoin(ctx context.Context, node proto.Sender) (struct{}, error) {
	err := notify(ctx, s, node.Node, rosterMethod, s.currentRoster())
	s.mu.Lock()
	defer s.mu.Unlock()
	// The node keeps asking. A request that waited here might add it after it has gone.
	mayAdd := s.leader != nil && !s.roster.Apart && !time.Now().Before(s.leader.active) && s.storeErr == nil
	if err == nil && mayAdd && s.roster.rank(node) < 0 {
		s.leader.joiners[node] = true
		signal(s.wake)
	}
	return struct{}{}, err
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
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	s.advance(joining)
	for v := s.view.Load(); s.opts.Serves && v.log == nil && v.obstacle == nil && clock.Sleep(ctx, retryPause) == nil; {
		v = s.view.Load()
	}
}

// BeginLeave lets the other members take this node's place. It does not wait, and the node still serves all calls.
func (s *Service) BeginLeave() { s.advance(leaving) }

// Leave ends this node's membership. The last node saves the values in the store. Leave returns an error unless the
// written values are safe elsewhere. Call it before the node stops serving, while Run is running.
func (s *Service) Leave() error {
	s.advance(stopping)
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.progressed = time.Now(); s.roster.rank(s.opts.Self) >= 0; {
		waited, isStuck := time.Since(s.progressed), s.storeErr != nil || s.troubled > takeoverTicks
		if s.isOnlyHolder() && waited > leaveTimeout {
			s.stopErr = cmp.Or(s.storeErr, errors.New("no other node has taken them over"))
			break
		}
		if !s.isOnlyHolder() && (waited > leaveTimeout || (isStuck && waited > readEvery)) {
			break
		}
		s.mu.Unlock()
		time.Sleep(retryPause)
		s.mu.Lock()
	}
	if s.stopErr != nil {
		return fmt.Errorf("written values of the application caches are lost: %w", s.stopErr)
	}
	return nil
}

// isOnlyHolder reports whether this node has written values that no other is known to have.
func (at *standing) isOnlyHolder() bool {
	if at.leader == nil {
		return at.replica.values.hasWritten() && at.inbound.silent > takeoverTicks
	}
	isBackup := func(f *follower) bool { return f.holds && !f.isSilent() && !f.isLeaving }
	return at.replica.values.hasWritten() && !slices.ContainsFunc(at.leader.followers, isBackup)
}
