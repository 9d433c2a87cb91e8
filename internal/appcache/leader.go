package appcache

import (
	"context"
	"slices"
	"time"

	"klatch/proto"
)

// leader is a node's state while it leads one term. Service.mu guards it.
type leader struct {
	*replica
	begins    beginning
	active    time.Time // when writes may begin
	followers []*follower
	joiners   map[proto.Sender]bool
	loads     loads
	// isFrozen means that it serves nothing, because it may have proposed a roster without itself. The store may apply
	// that at any time, until another roster has taken its place.
	isFrozen bool
}

// follow moves on to a roster of the same term, and returns the new followers. Their feeds must end with ctx.
func (l *leader) follow(ctx context.Context, r roster, active time.Time) (added []*follower) {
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
	c.Evicted = append(c.Evicted, l.apply(c, now)...)
	c.Values = slices.DeleteFunc(c.Values, func(v value) bool { return !v.isReplicated() })
	isWrite := c.Epoch != 0 || c.Results != nil || c.Evicted != nil
	for _, f := range l.followers {
		// A load need not reach the backup, so its client does not wait, and it must not let a queue grow.
		isWanted := isWrite || (len(c.Values) > 0 && len(f.queue) < maxBacklog)
		if f.getsValues && isWanted {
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

// tick advances the followers' counts. It returns the last moment at which all members were still in this term.
func (l *leader) tick(now time.Time) (consented time.Time) {
	for _, f := range l.followers {
		f.silent++
		if f.getsValues {
			f.copyTicks++
		}
		if f.consented.Before(now) {
			now = f.consented
		}
	}
	return now
}

// afterFreeze stops serving, and returns a step once all members have all changes. The caller calls publish.
func (l *leader) afterFreeze(next step) step {
	if !l.isFrozen {
		for _, f := range l.followers {
			f.push() // an heir that has just died must not get the only copy
		}
	}
	l.isFrozen = true
	if len(l.outstanding()) > 0 {
		return nil
	}
	return next
}
