package appcache

import (
	"context"
	"errors"
	"iter"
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
	Lineage  string        `msgpack:"l"`
	Feed     [3]uint64     `msgpack:"f"`
	Number   uint64        `msgpack:"n"`
	LeaseAge time.Duration `msgpack:"a"` // of the leader's lease, when it sent the call
	Changes  []change      `msgpack:"c"`
}

// feedTo identifies the batches from the leader to one member.
func (r roster) feedTo(m member) [3]uint64 { return [3]uint64{r.Term, m.Incarnation, m.Joined} }

type batchReply struct {
	Position  uint64 `msgpack:"p"` // of the member's log
	IsLeaving bool   `msgpack:"l"` // it has given up its lease
	Lacks     bool   `msgpack:"x"` // it has had no room for a small written value that the leader has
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

	version          uint64 // of the roster that it has acknowledged
	isLeaving, lacks bool
	silent           int       // ticks since its last acknowledgement
	consented        time.Time // when the last acknowledged call was sent
}

func newFollower(ctx context.Context, l *leader, m member, holds bool) *follower {
	f := &follower{member: m, leader: l, start: l.log.latest, getsValues: holds, holds: holds}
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

// startCopy makes the member a holder, unless it is one or is becoming one.
func (f *follower) startCopy() {
	if !f.getsValues {
		f.getsValues = true
		f.nextPage, f.stopCopy = iter.Pull(f.leader.copyPages)
		signal(f.wake)
	}
}

// pop returns the next batch to send, which may be empty. It first queues the next page of a copy.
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
		return f.newBatch()
	}
	next := f.queue[0]
	f.queue = slices.Delete(f.queue, 0, 1)
	return next
}

// feed sends batches and heartbeats to one follower, until it is removed or the term ends.
func (s *Service) feed(f *follower) {
	heartbeat := time.NewTimer(heartbeatEvery)
	defer heartbeat.Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for number, b := uint64(0), f.newBatch(); s.deliver(f, b, number); number, b = number+1, f.pop() {
		for isDue := false; len(f.queue) == 0 && f.nextPage == nil && !isDue; {
			s.mu.Unlock()
			heartbeat.Reset(clock.UntilTick(heartbeatEvery))
			select {
			case <-f.wake:
			case <-f.life.Done():
				isDue = true
			case <-heartbeat.C:
				isDue = true
			}
			s.mu.Lock()
		}
	}
	if f.stopCopy != nil {
		f.stopCopy()
	}
}

// deliver sends a batch until the follower acknowledges it, and returns false if the feed ends first. The caller holds
// s.mu, which is released meanwhile.
func (s *Service) deliver(f *follower, b *batch, number uint64) bool {
	for f.life.Err() == nil {
		sent, r := time.Now(), s.roster
		c := batchCall{Lineage: r.Lineage, Feed: r.feedTo(f.member), Number: number, Changes: b.changes}
		c.LeaseAge = clock.Elapsed(s.renewed, sent)
		if f.version != r.Version {
			c.Roster = &r
		}
		s.mu.Unlock()
		ctx, cancel := context.WithTimeout(f.life, batchTimeout)
		reply, err := cluster.Call(ctx, s.opts.Peers, f.Node, batchMethod, c)
		cancel()
		if err != nil {
			_ = clock.Sleep(f.life, retryPause) // the loop notices the end
			s.mu.Lock()
			continue
		}
		s.mu.Lock()
		if number == 0 {
			f.catchUp(reply.Position)
		}
		if f.nextPage != nil {
			s.progressed = time.Now()
		}
		if b.endsCopy || reply.IsLeaving != f.isLeaving || f.leader.isFrozen {
			signal(s.wake)
		}
		if f.last == b {
			f.last = nil
		}
		f.holds = f.holds || b.endsCopy
		f.version, f.isLeaving, f.lacks = r.Version, reply.IsLeaving, reply.Lacks
		f.silent, f.consented = 0, sent
		close(b.acked)
		return true
	}
	return false
}

// await waits until the batches are acknowledged. It fails if a follower is removed first, or the term ends.
func await(ctx context.Context, batches []*batch) error {
	for _, b := range batches {
		select {
		case <-b.acked:
		case <-b.feed.Done():
			return errChanging
		case <-ctx.Done():
			return errChanging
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
	isOwn := c.Lineage == s.roster.Lineage && c.Feed == s.roster.feedTo(s.roster.membership(s.opts.Self))
	if !isOwn || c.Number > in.next || s.stopped {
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
	return batchReply{s.replica.log.latest, s.phase >= leaving, now.Before(s.replica.values.lacksUntil)}, nil
}
