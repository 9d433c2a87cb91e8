package appcache

import (
	"context"
	"iter"
	"slices"
	"time"

	"klatch/proto"
)

// leader is a node's state while it leads one term. Service.mu guards it.
type leader struct {
	*replica
	begins    beginning
	began     time.Time
	limit     uint64    // roster.Limit
	active    time.Time // when writes may begin
	followers []*follower
	joiners   map[proto.Sender]bool
	loads     *loads
	// isFrozen means that it serves nothing, because it may have proposed a roster without itself. The store may apply
	// that at any time, until another roster has taken its place.
	isFrozen bool
}

func newLeader(r *replica, begins beginning, loadsBytes int) *leader {
	return &leader{
		replica: r, begins: begins, began: time.Now(), joiners: map[proto.Sender]bool{},
		loads: newLoads(r.log, loadsBytes),
	}
}

// follow moves on to a roster of the same term, and returns the new followers. Their feeds must end with ctx.
func (l *leader) follow(ctx context.Context, r roster, active time.Time) (added []*follower) {
	l.limit = r.Limit
	l.isFrozen = false
	if active.After(l.active) {
		l.active = active
	}
	l.followers = slices.DeleteFunc(l.followers, func(f *follower) bool {
		isRemoved := !slices.Contains(r.Members, f.member)
		if isRemoved {
			f.stop()
		}
		return isRemoved
	})
	for rank, m := range r.Members {
		delete(l.joiners, m.sender())
		if rank > 0 && l.follower(m) == nil {
			f := newFollower(ctx, l, m, rank < r.Holders)
			l.followers = append(l.followers, f)
			added = append(added, f)
		}
	}
	for _, f := range l.followers {
		signal(f.wake) // the next batch has the roster
	}
	return added
}

// follower returns the follower of a member, or nil.
func (l *leader) follower(m member) *follower {
	if i := slices.IndexFunc(l.followers, func(f *follower) bool { return f.member == m }); i >= 0 {
		return l.followers[i]
	}
	return nil
}

// commit applies a change, and queues it for the members that need it.
func (l *leader) commit(c change, now time.Time) {
	l.apply(c, now)
	l.replicate(c)
}

// replicate queues a change that this node has applied.
func (l *leader) replicate(c change) {
	for _, f := range l.followers {
		if f.getsValues {
			f.push(c)
		} else if c.Epoch != 0 {
			f.push(change{Tenant: c.Tenant, Epoch: c.Epoch, Floor: c.Floor, Purged: c.Purged})
		}
	}
}

// outstanding returns the batches to wait for, until each member has all changes so far.
func (l *leader) outstanding() (batches []*batch) {
	for _, f := range l.followers {
		if f.last != nil {
			batches = append(batches, f.last)
		}
	}
	return batches
}

// isBacklogged reports whether a follower's queue is so long that even a fill should wait for it.
func (l *leader) isBacklogged() bool {
	return slices.ContainsFunc(l.followers, func(f *follower) bool { return len(f.queue) >= maxBacklog })
}

// startCopy makes a follower a holder, unless it is one or is becoming one.
func (l *leader) startCopy(f *follower) {
	if !f.getsValues {
		f.getsValues = true
		f.nextPage, f.stopCopy = iter.Pull(l.copyPages)
		signal(f.wake)
	}
}

// consented returns the last moment at which all members were still in this term.
func (l *leader) consented(now time.Time) time.Time {
	for _, f := range l.followers {
		if f.consented.Before(now) {
			now = f.consented
		}
	}
	return now
}

func (l *leader) tick() {
	for _, f := range l.followers {
		f.silent++
		if f.getsValues && !f.holds {
			f.copyTicks++
		}
	}
}

// suspects returns the members that should be removed.
func (l *leader) suspects(exited func(proto.Sender) bool) []member {
	var ended, silent []member
	longest := 0
	for _, f := range l.followers {
		if exited(f.sender()) {
			ended = append(ended, f.member)
		} else if f.isSilent() {
			silent = append(silent, f.member)
			longest = max(longest, f.silent)
		}
	}
	// The members that are cut off by one partition become silent within a heartbeat of each other.
	quiet := 0
	for _, f := range l.followers {
		if f.silent > removalTicks/2 {
			quiet++
		}
	}
	if 2*quiet > 1+len(l.followers) && longest <= minorityTicks {
		return ended
	}
	return append(ended, silent...)
}

// afterFreeze stops serving, and returns a step once all members have all changes. The caller calls publish.
func (l *leader) afterFreeze(next step) step {
	l.isFrozen = true
	if len(l.outstanding()) > 0 {
		return step{}
	}
	return next
}
