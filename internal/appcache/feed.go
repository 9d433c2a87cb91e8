package appcache

import (
	"context"
	"errors"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
)

// This file sends the leader's changes to each other member, in order. One batch is in flight at a time, and the
// changes that queue up behind it share the next.
//
// The first batch of a term is empty. Its reply says where the member's log ends, so that it gets only what it lacks.
// It may also have a few purges that the new leader lacks. Those have never returned, and only cost a miss.

const (
	maxBatchBytes  = 256 << 10 // unless the batch has only one change
	maxBacklog     = 8         // batches
	heartbeatEvery = 200 * time.Millisecond
	batchTimeout   = 5 * time.Second
)

var (
	batchMethod = cluster.Method[batchCall, batchReply]{Name: "roster.batch", Private: true}

	errOtherFeed = errors.New("the batch is not the next one from this node's leader")
)

type batchCall struct {
	Roster   *roster       `msgpack:"r,omitempty"` // unless the member has acknowledged this version
	Feed     feedID        `msgpack:"f"`
	Number   uint64        `msgpack:"n"`
	LeaseAge time.Duration `msgpack:"a"` // of the leader's lease, when it sent the call
	Changes  []change      `msgpack:"c"`
}

// feedID identifies the batches from one leader to one member.
type feedID struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // selects the encoding

	Lineage                   string
	Term, Incarnation, Joined uint64
}

func (r roster) feedTo(m member) feedID {
	return feedID{Lineage: r.Lineage, Term: r.Term, Incarnation: m.Incarnation, Joined: m.Joined}
}

type batchReply struct {
	Position  uint64 `msgpack:"p"` // of the member's log
	IsLeaving bool   `msgpack:"l"` // it has given up its lease
}

// batch is some changes for one follower.
type batch struct {
	changes  []change
	size     int
	endsCopy bool
	acked    chan struct{}
	feed     context.Context // if that ends, acked stays open
}

// follower is the leader's view of another member. Service.mu guards it.
type follower struct {
	member
	leader *leader
	life   context.Context
	stop   context.CancelFunc
	wake   chan struct{}

	start uint64   // the position of the leader's log before the first queued change
	queue []*batch // not sent yet
	last  *batch   // the latest one; nil once it is acknowledged

	getsValues bool
	holds      bool // it has all written values
	copyTicks  int
	nextPage   func() ([]change, bool) // nil unless a copy is in progress
	stopCopy   func()

	isLeaving bool
	silent    int       // ticks since its last acknowledgement
	consented time.Time // when the last acknowledged call was sent
}

func newFollower(ctx context.Context, l *leader, m member, holds bool) *follower {
	f := &follower{member: m, leader: l, start: l.log.position(), getsValues: holds, holds: holds}
	f.life, f.stop = context.WithCancel(ctx)
	f.wake = make(chan struct{}, 1)
	f.push() // no write may return before the member has caught up
	return f
}

func (f *follower) isSilent() bool { return f.silent > removalTicks }

func (f *follower) newBatch() *batch { return &batch{acked: make(chan struct{}), feed: f.life} }

// push queues changes in one batch.
func (f *follower) push(changes ...change) {
	size := 0
	for i := range changes {
		size += changes[i].encodedSize()
	}
	if len(f.queue) == 0 || f.last.size+size > maxBatchBytes {
		f.last = f.newBatch()
		f.queue = append(f.queue, f.last)
	}
	f.last.changes = append(f.last.changes, changes...)
	f.last.size += size
	signal(f.wake)
}

// catchUp puts what the member's log lacks in front of the queue.
func (f *follower) catchUp(position uint64) {
	queued, last := f.queue, f.last
	f.queue = nil
	for _, c := range f.leader.log.between(position, f.start) {
		f.push(c)
	}
	f.queue, f.last = slices.Concat(f.queue, queued), last
	f.push(change{Begins: &f.leader.begins}) // last, because a queued purge may have superseded an earlier one
}

// pop returns the next batch to send, or nil. It first queues the next page of a copy.
func (f *follower) pop() *batch {
	if f.nextPage != nil && len(f.queue) < maxBacklog/2 {
		page, more := f.nextPage()
		f.push(page...)
		if !more {
			f.last.endsCopy = true
			f.nextPage = nil
		}
	}
	if len(f.queue) == 0 {
		return nil
	}
	next := f.queue[0]
	f.queue[0] = nil
	f.queue = f.queue[1:]
	return next
}

// feed sends batches and heartbeats to one follower, until it is removed or the term ends.
func (s *Service) feed(f *follower) {
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if f.stopCopy != nil {
			f.stopCopy()
		}
	}()
	heartbeat := time.NewTimer(heartbeatEvery)
	defer heartbeat.Stop()
	known := uint64(0) // the version of the roster that the member has
	for number, next := uint64(0), f.newBatch(); s.deliver(f, next, number, &known); number++ {
		s.mu.Lock()
		select {
		case <-f.wake: // for what is in the queue already
		default:
		}
		if len(f.queue) == 0 && f.nextPage == nil && known == s.roster.Version {
			s.mu.Unlock()
			heartbeat.Reset(clock.UntilTick(heartbeatEvery))
			select {
			case <-f.wake:
			case <-heartbeat.C:
			case <-f.life.Done():
			}
			s.mu.Lock()
		}
		next = nil
		if f.life.Err() == nil {
			next = f.pop()
		}
		s.mu.Unlock()
		if next == nil {
			next = f.newBatch()
		}
	}
}

// deliver sends a batch until the follower acknowledges it. It returns false if the feed has ended.
func (s *Service) deliver(f *follower, b *batch, number uint64, known *uint64) bool {
	for {
		s.mu.Lock()
		sent, r, hasEnded := time.Now(), s.roster, f.life.Err() != nil
		c := batchCall{Feed: r.feedTo(f.member), Number: number, Changes: b.changes}
		c.LeaseAge = min(clock.Elapsed(s.renewed, sent), leaseTime)
		s.mu.Unlock()
		if hasEnded {
			return false
		}
		if *known != r.Version {
			c.Roster = &r
		}
		ctx, cancel := context.WithTimeout(f.life, batchTimeout)
		reply, err := cluster.Call(ctx, s.opts.Peers, f.Node, batchMethod, c)
		cancel()
		if err == nil {
			*known = r.Version
			s.acknowledge(f, b, number, reply, sent)
			return true
		}
		_ = clock.Sleep(f.life, retryPause) // the next round notices the end
	}
}

func (s *Service) acknowledge(f *follower, b *batch, number uint64, reply batchReply, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if number == 0 {
		f.catchUp(reply.Position)
	}
	if b.endsCopy || reply.IsLeaving != f.isLeaving || f.leader.isFrozen {
		signal(s.wake)
	}
	if f.last == b {
		f.last = nil
	}
	if f.nextPage != nil {
		s.progress.Add(1)
	}
	f.holds = f.holds || b.endsCopy
	f.isLeaving = reply.IsLeaving
	f.silent = 0
	f.consented = sent
	close(b.acked)
}

// await waits until the batches are acknowledged. It fails if a follower is removed first, or the term ends.
func await(ctx context.Context, batches []*batch) error {
	for _, b := range batches {
		select {
		case <-b.acked:
		case <-b.feed.Done():
			return errChanging
		case <-ctx.Done():
			return errUnacknowledged
		}
	}
	return nil
}

// inbound is a member's end of its feed.
type inbound struct {
	next    uint64    // the number of the next batch
	arrived time.Time // of the last one; the leader sends the next after that
	silent  int       // ticks since a leader with a lease has sent one
}

// serveBatch serves batchMethod.
func (s *Service) serveBatch(_ context.Context, c batchCall) (batchReply, error) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.publish()
	if c.Roster != nil {
		s.adopt(*c.Roster)
	}
	in, rank := &s.inbound, s.roster.rank(s.opts.Self)
	if rank < 1 || c.Feed != s.roster.feedTo(s.roster.Members[rank]) || c.Number > in.next || s.stopped {
		return batchReply{}, errOtherFeed
	}
	if c.Number == in.next {
		if c.Number == 0 && !s.replica.isComplete {
			s.forget() // the part of the log that the former leader has sent
		} else if c.Number == 0 && rank >= s.roster.Holders {
			s.replica.dropValues(&s.names, int(s.opts.MaxBytes)) // the part of its copy
		}
		for _, one := range c.Changes {
			s.replica.apply(one, now)
		}
		if c.LeaseAge < leaseTime && c.Number > 0 {
			s.renew(in.arrived.Add(-c.LeaseAge))
			in.silent = 0
			s.doubts = false
		}
		in.next++
		in.arrived = now
	}
	return batchReply{Position: s.replica.log.position(), IsLeaving: s.phase >= leaving}, nil
}
