package purge

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

// This file keeps a *log* of each tenant that Options.Logged selects: its recent generations, in the order of their
// epochs. A log reaches further back than the store's record, so a compaction invalidates nothing in such a tenant.

const (
	// loggedCompactions is the number of scopes that a log keeps, in multiples of Options.MaxGenerations.
	loggedCompactions = 16
	// catchUpTimeout bounds the wait for the peers before a compaction.
	catchUpTimeout = time.Second
)

// catchUpMethod makes a peer read the generations that the caller is about to compact.
var catchUpMethod = cluster.Method[catchUpRequest, struct{}]{Name: "purge.catch-up", AckTimeout: 250 * time.Millisecond}

type catchUpRequest struct {
	Tenant string
	Epoch  uint64
}

// log has the last generation of each scope that was purged after the epoch from, and some earlier ones.
type log struct {
	limit   int // of the scopes; zero if the tenant keeps no log. Only [Register.TrimLogs] enforces it.
	from    uint64
	entries []logEntry
	last    map[string]uint64 // the highest epoch of each scope in entries
	writer  logEntry          // the latest mark of a writer; see witness.go
}

type logEntry struct {
	scope string
	epoch uint64
}

// add appends the generations of a record that this node has not seen. known and floor are those of the tenant before
// it merges the record.
func (l *log) add(record proto.PurgeRecord, known, floor uint64) {
	if l.limit == 0 {
		return
	}
	// A higher floor usually comes from a compaction of generations that the log already has. But the log must start
	// again after a purge of the whole tenant, or if generations were compacted before this node had seen them.
	if record.Floor > floor && (record.Floor > known || record.Floor == record.Epoch) {
		l.from = max(record.Floor, known)
		l.entries = nil
		clear(l.last)
	}
	for _, g := range record.Generations {
		if g.Epoch <= known {
			continue
		}
		l.entries = append(l.entries, logEntry{g.Scope, g.Epoch})
		l.last[g.Scope] = g.Epoch
		if isMark(g.Scope) {
			l.writer = logEntry{g.Scope, g.Epoch}
		}
	}
	if len(l.entries) > 2*len(l.last) {
		l.entries = slices.DeleteFunc(l.entries, l.isSuperseded)
	}
}

// isSuperseded reports whether the log has a later purge of the entry's scope.
func (l *log) isSuperseded(e logEntry) bool { return l.last[e.scope] != e.epoch }

// excess returns the number of scopes beyond the limit.
func (l *log) excess() int { return max(len(l.last)-l.limit, 0) }

// trim forgets the oldest scopes beyond the limit, but no purge after epoch.
func (l *log) trim(epoch uint64) {
	for l.excess() > 0 && l.entries[0].epoch <= epoch {
		if oldest := l.entries[0]; !l.isSuperseded(oldest) {
			delete(l.last, oldest.scope)
			l.from = oldest.epoch
		}
		l.entries = l.entries[1:]
	}
}

// covers reports whether the log has all purges after epoch.
func (l *log) covers(epoch uint64) bool { return l.limit > 0 && epoch >= l.from }

// purgedAfter returns the generations that q selects, unless there are too many.
func (l *log) purgedAfter(q Query) (purged map[string]uint64, tooMany bool) {
	first := sort.Search(len(l.entries), func(i int) bool { return l.entries[i].epoch > q.Since })
	for _, e := range l.entries[first:] {
		if isMark(e.scope) || !q.Wanted(e.scope) {
			continue
		}
		if purged == nil {
			purged = map[string]uint64{}
		}
		purged[e.scope] = e.epoch
		if len(purged) > q.Limit {
			return nil, true
		}
	}
	return purged, false
}

// LogExcess returns how many scopes [Register.TrimLogs] would forget.
func (r *Register) LogExcess() (excess int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, t := range r.tenants {
		t.mu.RLock()
		excess += t.log.excess()
		t.mu.RUnlock()
	}
	return excess
}

// TrimLogs cuts the logs to their limit. That invalidates the objects whose epoch a log no longer reaches, so TrimLogs
// first calls renew, which should call [Register.Advance] for each object. The logs grow until the user of
// Options.Logged calls TrimLogs. It can thus visit its objects in the background, and the less often the more it has.
func (r *Register) TrimLogs(renew func()) {
	renewed := map[*tenant]uint64{}
	r.mu.RLock()
	for _, t := range r.tenants {
		renewed[t] = t.known()
	}
	r.mu.RUnlock()
	renew()
	for t, epoch := range renewed {
		t.mu.Lock()
		t.log.trim(epoch)
		t.mu.Unlock()
	}
}

// awaitPeers makes the peers read a logged tenant's generations up to epoch, before this node compacts them. A peer
// acknowledges a purge without reading the store, so in a burst it would otherwise fall behind the compaction, and have
// to start its log again. That still happens to one that does not reply in time.
func (r *Register) awaitPeers(ctx context.Context, t *tenant, epoch uint64) {
	if r.opts.Peers == nil || !t.logged {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	req := catchUpRequest{t.name, epoch}
	var calls sync.WaitGroup
	for _, peer := range r.writers() {
		if peer != r.opts.Node {
			calls.Go(func() { _, _ = cluster.Call(ctx, r.opts.Peers, peer, catchUpMethod, req) })
		}
	}
	calls.Wait()
}

// serveCatchUp serves catchUpMethod, also for a tenant that this node has not served. A process may call it next.
func (r *Register) serveCatchUp(ctx context.Context, req catchUpRequest) (struct{}, error) {
	if r.tenant(req.Tenant).known() >= req.Epoch {
		return struct{}{}, nil
	}
	if err := cluster.Detach(ctx); err != nil {
		return struct{}{}, err
	}
	_, err := r.CatchUp(ctx, req.Tenant, req.Epoch)
	return struct{}{}, err
}
