package appcache

import (
	"context"
	"hash/fnv"
	"slices"
	"time"
)

// This file runs writes at the leader. A write takes effect there at once, for all of its keys, and returns once the
// other members have it.
//
// A paused node can wake up with an old attempt in its socket. So a write is *stale*, and is not applied, if its
// client's epoch is from before the term, an invalidation of one of its keys, or a forgotten result. Only a client that
// is still waiting for the write sends it again.

// serveWrite serves writeMethod.
func (s *Service) serveWrite(ctx context.Context, c writeCall) (PutReply, error) {
	if s.view.Load().isApart {
		return s.writeApart(ctx, c)
	}
	s.mu.Lock()
	l, err := s.servingLeader()
	if err == nil && (time.Now().Before(l.active) || l.log.latest+1 >= s.roster.Limit || s.roster.Apart) {
		err = errChanging
	}
	if err != nil {
		s.mu.Unlock()
		return PutReply{}, err
	}
	reply := l.write(&c, time.Now())
	batches := l.outstanding() // also if nothing has changed, since the result may rest on an earlier write
	s.mu.Unlock()
	return reply, await(ctx, batches)
}

// servingLeader returns s.leader, or the reason why that cannot serve a call. The caller holds s.mu.
func (s *Service) servingLeader() (*leader, error) {
	switch {
	case s.leader == nil || s.leader.isFrozen:
		return nil, errChanging
	case !s.view.Load().serves(time.Now()):
		return nil, errNoLease
	}
	return s.leader, nil
}

func (l *leader) write(c *writeCall, now time.Time) PutReply {
	var items []PutResult
	if c.Invalidates != nil {
		next := l.log.next(c.Tenant)
		for _, scope := range c.Invalidates.Scopes {
			if !l.spares(c.Tenant, c.Invalidates, scope, now) {
				next.Purged = append(next.Purged, generation{scope, next.Epoch, next.Epoch, next.Epoch})
			}
		}
		l.commit(next, now)
	} else if id := c.id(); l.results.byID[id] != nil {
		items = l.results.byID[id].items()
	} else if l.isStale(c) {
		if l.log.epoch(c.Tenant) < l.results.minEpochs[c.Tenant] { // the client needs a later epoch to send it again
			l.commit(l.log.next(c.Tenant), now)
		}
		items = slices.Repeat([]PutResult{{Status: Stale}}, len(c.Request.Items))
	} else {
		items = l.put(c, id, now)
	}
	return PutReply{Epoch: l.log.epoch(c.Tenant), Items: items}
}

// spares reports whether an invalidation leaves a key's value alone. A set that has failed must not erase the counter
// that it was to raise, and the late repeat of a delete must not release the next holder's lock.
func (l *leader) spares(tenant string, req *InvalidateRequest, key string, now time.Time) bool {
	e := l.values.find(tenant, key, now)
	if req.Repeats == "" || e == nil || e.Filled {
		return false
	}
	isLater := !l.log.continues(tenant, req.Position) || l.log.generation(tenant, key).Epoch > req.Epoch
	return req.Repeats == Set || (isLater && e.Added)
}

func (l *leader) isStale(c *writeCall) bool {
	sent := c.Request.Epoch
	isInvalidated := func(item Fill) bool { return sent < l.log.generation(c.Tenant, item.Key).Invalidated }
	return !l.log.knows(c.Tenant, c.Request.Position) || sent < max(l.begins.Term, l.results.minEpochs[c.Tenant]) ||
		slices.ContainsFunc(c.Request.Items, isInvalidated)
}

// put runs a put for the first time.
func (l *leader) put(c *writeCall, id uint64, now time.Time) []PutResult {
	req, next := &c.Request, l.log.next(c.Tenant)
	outcome := &result{ID: id, Tenant: c.Tenant, Sent: req.Epoch, Statuses: make([]WriteStatus, len(req.Items))}
	for i, item := range req.Items {
		old := l.values.find(c.Tenant, item.Key, now)
		var does effect
		if req.Op == Put {
			does = effectOfPut(c.Tenant, req, item, l.log)
		} else {
			does = effectOf(req.Op, item, old, now)
		}
		outcome.Statuses[i] = does.status
		if req.Op == Incr {
			outcome.Sums = append(outcome.Sums, does.sum)
		}
		if !does.changes {
			if old != nil {
				l.values.use(old) // a lock that others keep trying to add is in use
			}
			continue
		}
		purges := does.purges || !old.canSkipPurge(does.next, now)
		if purges {
			g := l.log.generation(c.Tenant, item.Key)
			g.Epoch = next.Epoch
			if does.deletes {
				g.Deleted = next.Epoch
			}
			next.Purged = append(next.Purged, g)
			l.loads.end(loadKey{c.Tenant, item.Key})
		}
		if does.next != nil {
			does.next.Score = scoreAfter(old, does.next)
			does.next.lent, does.next.isSole = !purges && old.lent, !does.purges
			next.Values = append(next.Values, *does.next)
		}
	}
	if len(next.Purged) == 0 {
		next.Epoch, next.Floor = 0, 0
	}
	next.Name, next.Results = &req.Name, []*result{outcome}
	l.commit(next, now)
	return outcome.items()
}

// scoreAfter returns the score of a key whose entry, which may be nil, gets the next value.
func scoreAfter(old *entry, next *value) int8 {
	switch {
	case old == nil:
		return 0
	case next.equals(&old.value):
		return old.Score
	}
	return max(old.Score-writeCost, minScore)
}

// id returns a hash of what all attempts of a put have in common.
func (c *writeCall) id() uint64 {
	text := []byte(c.Tenant + " " + string(c.Request.Op) + " " + c.Request.ID + " ")
	for _, item := range c.Request.Items {
		text = append(text, item.Key...)
	}
	hash := fnv.New64a()
	_, _ = hash.Write(text) // never fails
	return hash.Sum64()
}
