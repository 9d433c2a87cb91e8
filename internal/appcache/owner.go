package appcache

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"klatch/internal/purge"
	"klatch/store"
)

const (
	// The waiting gets and the leases each get this part of Options.MaxBytes. With a budget of their own, leases are
	// not evicted by values.
	waitersPart, leasesPart = 8, 16
	// The approximate memory of a waiting get, and of a lease.
	waiterBytes, leaseBytes = 32 << 10, 400
	// maxWaiters keeps the waiting gets from taking all of the node's long calls; see [cluster.Detach].
	maxWaiters = 1024
)

// errAhead reports that the client knows a purge that this node's store lacks.
var errAhead = errors.New("the client's epoch is ahead of the store")

// owner holds the entries and leases of the keys that this node owns. reads.go serves gets and fills from them, and
// register.go serves writes.
type owner struct {
	purges    *purge.Register
	names     *names
	waiters   chan struct{} // has an element for each waiting get
	rivals    chan entryKey // for endRivalClaims
	unsettled chan string   // tenants, for settleTenants

	mu       sync.Mutex // makes each decision atomic with its change of the fields below
	entries  *lru[*entry]
	leases   *lru[*lease]
	queues   map[entryKey]chan struct{} // closed when the last write that is queued for the key has ended
	purging  map[entryKey]*pendingPurge // only that write may use the key's entry
	arrivals map[*arrival]bool
	settling map[string]chan struct{} // by tenant; see awaitSettled
}

func newOwner(purges *purge.Register, names *names, maxBytes uint64) *owner {
	waiters := min(maxBytes/waitersPart/waiterBytes, maxWaiters)
	o := &owner{
		purges: purges, names: names, waiters: make(chan struct{}, waiters), rivals: make(chan entryKey, MaxKeys),
		queues: map[entryKey]chan struct{}{}, purging: map[entryKey]*pendingPurge{}, arrivals: map[*arrival]bool{},
		unsettled: make(chan string, MaxKeys), settling: map[string]chan struct{}{},
	}
	o.entries = newLRU(int(maxBytes-waiters*waiterBytes-maxBytes/leasesPart), o.evicted)
	o.leases = newLRU(int(maxBytes/leasesPart), func(_ entryKey, l *lease) { close(l.ended) })
	return o
}

// evicted frees the value of an evicted entry. An entry with a claim gets one more round without its value, or this
// node would take its own claim for another's.
func (o *owner) evicted(key entryKey, e *entry) {
	claimed := e.claim != claim{}
	e.empty()
	if claimed {
		o.keep(key, e)
	}
}

// keep stores an entry, and counts that as its use. The caller holds o.mu.
func (o *owner) keep(key entryKey, e *entry) { o.entries.put(key, e, e.size()) }

// find returns the entry of a key, with all known purges applied. If there is none, it returns a new one, which is not
// stored yet. The caller holds o.mu.
func (o *owner) find(key entryKey, now time.Time) *entry {
	e := o.entries.get(key)
	if e == nil {
		e = new(entry)
	}
	o.update(key, e, now)
	return e
}

// update applies all known purges to an entry, and removes its value if that has expired. The caller holds o.mu.
func (o *owner) update(key entryKey, e *entry, now time.Time) {
	space := Space(key.tenant)
	history := o.purges.History(space, key.key)
	if last := max(history.Last, history.Horizon); last > e.Epoch {
		e.purgedByOther(last)
	}
	if v := e.value; v != nil {
		// The key's generation may also be known from a notification alone, which the history does not show.
		_, keyAlive := o.purges.Advance(space, e.Epoch, key.key)
		if _, alive := o.purges.Advance(space, e.Epoch, v.scopes...); !alive || !keyAlive || !now.Before(v.expires) {
			e.empty()
		}
	}
	e.Epoch = max(e.Epoch, history.Epoch)
	e.updateClaims(o.purges.History(space, claimScope(key.key)), now)
	e.forgetResults(now)
	o.entries.resize(key, e.size())
}

// catchUp returns once this node knows all purges that the client knows. A client learns of each purge only once, so it
// would keep an old value for good if the owner were behind the node that has served its check.
func (o *owner) catchUp(ctx context.Context, tenant string, epoch uint64) error {
	reached, err := o.purges.CatchUp(ctx, Space(tenant), epoch)
	if err == nil && !reached {
		return errAhead
	}
	return err
}

// survives reports whether none of the scopes has been purged after since, which may be nil.
func (o *owner) survives(tenant string, since *uint64, scopes ...string) bool {
	if since == nil {
		return false
	}
	_, alive := o.purges.Advance(Space(tenant), *since, scopes...)
	return alive
}

// invalidate is [purge.Register.InvalidateWith] for a tenant's application caches.
func (o *owner) invalidate(ctx context.Context, tenant string, inv purge.Invalidation) (purge.Receipt, error) {
	receipt, err := o.purges.InvalidateWith(ctx, Space(tenant), inv)
	if err != nil && errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%w: %w", store.ErrAmbiguous, err)
	}
	return receipt, err
}

// sweep applies the known purges to all entries and leases, and deletes those that are useless.
func (o *owner) sweep() {
	now := time.Now()
	visit(&o.mu, o.entries, func(key entryKey, e *entry) {
		if o.purging[key] != nil {
			return
		}
		o.update(key, e, now)
		// A new entry would be as strict as this one, and would have no purge of this node's to take for foreign.
		history := o.purges.History(Space(key.tenant), key.key)
		if e.value == nil && len(e.Results) == 0 && max(history.Last, e.MinEpoch) <= max(history.Horizon, e.Deleted) &&
			o.purges.History(Space(key.tenant), claimScope(key.key)).Last == 0 {
			o.entries.remove(key)
		}
	})
	visit(&o.mu, o.leases, func(key entryKey, _ *lease) { o.findLease(key, now) })
}

func (o *owner) removeTenant(tenant string) {
	visit(&o.mu, o.entries, func(key entryKey, e *entry) {
		if key.tenant == tenant {
			e.empty()
			o.entries.remove(key)
		}
	})
	visit(&o.mu, o.leases, func(key entryKey, _ *lease) {
		if key.tenant == tenant {
			o.endLease(key)
		}
	})
}

// size returns the number of entries.
func (o *owner) size() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.entries.elements)
}

// bytes returns the approximate memory of all entries and leases.
func (o *owner) bytes() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return uint64(o.entries.bytes + o.leases.bytes)
}

// visit calls f for each entry of a table. It holds mu meanwhile, but releases it between two entries.
func visit[V any](mu *sync.Mutex, table *lru[V], f func(entryKey, V)) {
	mu.Lock()
	defer mu.Unlock()
	for key, v := range table.all() {
		f(key, v)
		mu.Unlock()
		mu.Lock() //nolint:staticcheck // lets the waiting calls in
	}
}
