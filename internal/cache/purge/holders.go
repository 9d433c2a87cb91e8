package purge

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// The purge of a URL or key can be skipped if no node has ever fetched it. Gossip membership may be incomplete, so the
// store decides: a tenant's head lists its holders, the incarnations that may have objects. To skip a purge, a node
// reads the list, and every holder must then reply that it has not fetched the scope. A fetch that begins after that
// reply, or on a node that joins after that read, sees the origin's new data.
//
// The invariant is that every holder was queried for every skipped purge that could concern its valid objects:
//
//   - Without a list, no purge has been skipped since the floor. The first list can therefore name any nodes.
//   - Afterwards a node is added only at its own request, before its first fetch.
//   - Any holder can be removed. A node that may have objects but is not listed purges the whole tenant before it uses
//     one, which also clears the list. Objects on disk outlive their incarnation, so they never count as listed.

const (
	// pollTimeout bounds the delay that MayBeCached adds to a purge.
	pollTimeout = 250 * time.Millisecond
	// maxAbsence is how long a holder stays listed after it has failed. Until then no purge is skipped, and a
	// partitioned node can return without purging the tenant.
	maxAbsence = 5 * time.Minute
	// maxHolders bounds the list. A node that finds it full purges the tenant.
	maxHolders = 256
)

// fetched is a Bloom filter of the scopes that this node has ever fetched, with two bits for each. It takes 1 MiB, and
// has 5 % false positives at a million scopes.
type fetched struct {
	seed  maphash.Seed
	words [1 << 18]atomic.Uint32
}

func (f *fetched) bits(tenant, scope string) [2]uint32 {
	hash := maphash.Comparable(f.seed, [2]string{tenant, scope})
	size := uint32(len(f.words) * 32)
	return [2]uint32{uint32(hash) % size, uint32(hash>>32) % size}
}

func (f *fetched) has(tenant, scope string) bool {
	for _, bit := range f.bits(tenant, scope) {
		if f.words[bit/32].Load()&(1<<(bit%32)) == 0 {
			return false
		}
	}
	return true
}

// Track records that this node is about to fetch the object with the given URL or key scope, from any source. A cache
// that uses [Register.MayBeCached] must call it before every fetch.
func (r *Register) Track(tenant, scope string) {
	for _, bit := range r.fetched.bits(tenant, scope) {
		r.fetched.words[bit/32].Or(1 << (bit % 32))
	}
}

// MayBeCached reports whether the scopes need a purge, after a change of their data. It returns false only if it can
// prove within pollTimeout that no node has tracked any of them. Concurrent calls share one store read and one RPC to
// each peer.
func (r *Register) MayBeCached(ctx context.Context, tenant string, scopes ...string) bool {
	if r.opts.Peers == nil || r.opts.Persistent || r.opts.Down() || validate(scopes) != nil ||
		slices.ContainsFunc(scopes, func(scope string) bool { return r.fetched.has(tenant, scope) }) {
		return true
	}
	t, one := r.tenant(tenant), &request{change: change{Scopes: scopes}}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	if r.submit(ctx, t.polls, one, func() { r.runPolls(t) }) != nil {
		return true
	}
	r.stats.skipped.Add(uint64(len(scopes)))
	return false
}

var errMayBeCached = errors.New("a node may have cached the object")

// runPolls finishes the queued calls of MayBeCached in batches.
func (r *Register) runPolls(t *tenant) {
	for group := nextBatch(t.polls); group != nil; group = nextBatch(t.polls) {
		tracked, complete := r.poll(t, merge(group).Scopes)
		for _, one := range group {
			if complete && !slices.ContainsFunc(one.Scopes, func(scope string) bool { return tracked[scope] }) {
				one.Finish(nil)
			} else {
				one.Finish(errMayBeCached)
			}
		}
	}
}

var pollMethod = cluster.Method[pollRequest, pollReply]{Name: "purge.poll", Idempotent: true, AckTimeout: pollTimeout}

type pollRequest struct {
	Tenant string
	Scopes []string
}

type pollReply struct {
	Incarnation uint64
	Persistent  bool  // see Options.Persistent
	Tracked     []int // indexes in the request's Scopes
}

func (r *Register) servePoll(_ context.Context, req pollRequest) (pollReply, error) {
	reply := pollReply{Incarnation: r.engine.Writer, Persistent: r.opts.Persistent}
	for i, scope := range req.Scopes {
		if r.fetched.has(req.Tenant, scope) {
			reply.Tracked = append(reply.Tracked, i)
		}
	}
	return reply, nil
}

// poll returns the scopes that any member has tracked. complete is true if that covers all of the tenant's holders.
func (r *Register) poll(t *tenant, scopes []string) (tracked map[string]bool, complete bool) {
	if !r.engine.InSync(r.engine.Now()) {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(r.life, pollTimeout)
	defer cancel()
	var head proto.PurgeRecord
	known := t.known()
	if entry, err := r.records.Get(ctx, proto.PurgesKey(t.name), record.Want{}); err == nil {
		head = entry.Value
	} else if !errors.Is(err, store.ErrNotFound) {
		return nil, false
	}
	tracked, replied := map[string]bool{}, map[proto.Sender]bool{}
	for _, result := range cluster.CallAll(ctx, r.opts.Peers, pollMethod, pollRequest{t.name, scopes}) {
		if result.Err != nil || result.Value.Persistent {
			return nil, false
		}
		replied[proto.Sender{Node: result.Member, Incarnation: result.Value.Incarnation}] = true
		for _, i := range result.Value.Tracked {
			if i < 0 || i >= len(scopes) {
				return nil, false
			}
			tracked[scopes[i]] = true
		}
	}
	if len(head.Holders) == 0 {
		t.enroll.Store(true)
		return nil, false
	}
	return tracked, !r.lostPurges(head, known) &&
		!slices.ContainsFunc(head.Holders, func(h proto.Holder) bool { return !replied[h.Sender] })
}

func (r *Register) self() proto.Sender {
	return proto.Sender{Node: r.opts.Node, Incarnation: r.engine.Writer}
}

func lists(holders []proto.Holder, node proto.Sender) bool {
	return slices.ContainsFunc(holders, func(h proto.Holder) bool { return h.Sender == node })
}

// loadAsHolder is like load, but first makes sure that no purge of this node's objects has been or will be skipped.
func (r *Register) loadAsHolder(ctx context.Context, t *tenant) (proto.PurgeRecord, error) {
	for {
		used := r.opts.Persistent || t.used.Load()
		rec, err := r.load(ctx, t)
		switch {
		case err != nil:
			return rec, err
		case len(rec.Holders) == 0 || !r.opts.Persistent && lists(rec.Holders, r.self()):
			t.used.Store(true)
			return rec, nil
		case used || len(rec.Holders) >= maxHolders:
			_, err = r.Purge(ctx, t.name, whole)
		case !t.used.Load(): // otherwise a concurrent read may have joined after the load
			err = r.enqueue(ctx, t, &request{change: change{Join: []proto.Sender{r.self()}}})
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return rec, err
		}
	}
}

// nextHolders returns the holders after a write. Every write also notes which holders are absent, and removes those
// that have exited or have been absent for maxAbsence.
func (r *Register) nextHolders(holders []proto.Holder, c change) (next []proto.Holder) {
	if len(holders) == 0 && !c.Enroll {
		return nil
	}
	now, members := r.engine.Now(), map[proto.Sender]cluster.Member{}
	if r.opts.Peers != nil && r.engine.InSync(now) { // otherwise this node may be the absent one
		for _, m := range r.opts.Peers.Members() {
			members[proto.Sender{Node: m.Name, Incarnation: m.Incarnation}] = m
		}
	}
	overdue := func(since time.Time) bool { return !since.IsZero() && now.Sub(since) > maxAbsence }
	if len(holders) == 0 {
		for node, m := range members {
			if m.Alive {
				next = append(next, proto.Holder{Sender: node})
			} else if !overdue(m.FailedAt) && !r.opts.Gone(node) {
				next = append(next, proto.Holder{Sender: node, AbsentSince: cmp.Or(m.FailedAt, now)})
			}
		}
		return next
	}
	for _, h := range holders {
		switch m, known := members[h.Sender]; {
		case len(members) == 0:
		case m.Alive:
			h.AbsentSince = time.Time{}
		case r.opts.Gone(h.Sender):
			continue
		case h.AbsentSince.IsZero():
			h.AbsentSince = now
		case overdue(h.AbsentSince) && (!known || overdue(m.FailedAt)): // it may have been back between two writes
			continue
		}
		next = append(next, h)
	}
	for _, node := range c.Join {
		if !lists(next, node) {
			next = append(next, proto.Holder{Sender: node})
		}
	}
	if len(next) == 0 { // an empty list would claim that no purge has been skipped
		return holders
	}
	return next
}
