package record

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/budget"
	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/internal/record/quota"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

// Publisher sends notifications to the peers.
type Publisher interface {
	// Publish must not block.
	Publish(notifications ...proto.Notification)
	// Flush sends what has been published, unless that is too costly at the moment. It does not wait for the peers.
	Flush()
	// Confirm publishes the notifications, if any, and waits for a bounded time until every peer has applied all that
	// this node has published. It returns the nodes that did not confirm. Such a node soon bypasses its cache.
	Confirm(ctx context.Context, notifications ...proto.Notification) (unconfirmed []string)
	// Settle waits until every peer has applied all that this node has published, or bypasses its cache. It fails only
	// if ctx is done first.
	Settle(ctx context.Context) error
}

// Options configure an [Engine]. Store and Publisher are required.
type Options struct {
	Store store.Store
	Publisher

	Node   string // the name of this node
	Writer uint64 // the incarnation of this node, which identifies its writes

	// MaxBytes is the memory budget for the cache entries of all kinds. Default 256 MiB.
	MaxBytes uint64
	// InUseBytes is the memory budget of [Engine.Reserve]. Default: half of MaxBytes.
	InUseBytes int64
	// MaxTimers limits the expiry timers that a service keeps for its kind. Zero selects the default of
	// clock.Deadlines.
	MaxTimers int
	// MaxAge bounds the age of a cache entry, and with it the staleness after a change that no event reveals, such as
	// a manual edit of the database. Default 1 minute.
	MaxAge time.Duration
	// StaleIfError is how long entries are served after the store has become unavailable. Default 5 minutes.
	StaleIfError time.Duration
	// Down reports whether the store is known to be unavailable, and Impaired whether some of its operations fail or
	// stall. Default: always false.
	Down, Impaired func() bool
	// Congested reports whether the scheduling latency is high; see monitor.WithTimeout. Default: always false.
	Congested func() bool
	// InSync reports whether this node has received all invalidations from its peers. If not, reads bypass the cache.
	// Every read calls it, so it must be fast. Default: always true.
	InSync func(now time.Time) bool
	// ServeStale reports whether a read that cannot reach the store may return an entry that may have missed an
	// invalidation. The caller must then warn its client. Default: always false.
	ServeStale func() bool

	// Replicate sends a committed record to the peers. began is when the store operation that wrote or read it began.
	// It must neither block nor modify r.Value. Default: replicas are neither sent nor accepted.
	Replicate func(r proto.Replica, began time.Time)
	// ReplicateAlways sends replicas even if the peers do not use them, to keep the peers warm for a failover.
	ReplicateAlways bool

	// ConfirmWrites makes every write that changes a record wait until no peer can serve its old state.
	// By default, it waits only until the invalidation has been sent.
	ConfirmWrites bool
	// Superseded is called when a peer's write has made a cache entry stale, other than an unused replica. It is
	// optional, and must not block.
	Superseded func(by proto.Sender)
	// CatchUp waits briefly for invalidations that have arrived but are not applied yet. [Table.Get] calls it before it
	// consults the cache. It is optional.
	CatchUp func(now time.Time)

	// Quotas is charged for every write of a table, and may refuse it. Default: no limits.
	Quotas *quota.Meter

	Clock *proto.Clock     // issues this node's versions. Default: a new clock that reads Now
	Now   func() time.Time // default time.Now
	// Skew is the time by which deadlines are set and judged, because other nodes set and judge them too. Now is for
	// what only this node measures, such as the age of a cache entry. Default: Now is trusted.
	Skew *clock.Skew
}

// Engine holds the state that all tables of a node share. It is safe for concurrent use.
type Engine struct {
	// Options has the defaults filled in. It must not change once the engine is in use.
	Options

	tables  sync.Map // anyTable by proto.Kind
	barrier atomic.Pointer[time.Time]
	memory  entryCache
	stats   counters
	sizes   budget.Sizes[proto.Key]
	inUse   *budget.Budget // see Reserve

	unsettled    unsettledWrites
	repeatUntil  atomic.Pointer[time.Time] // watch keeps raising barriers until one is later than this
	finalBarrier atomic.Pointer[time.Time] // one more barrier is due at this time
	lastSync     atomic.Pointer[syncPoint] // the last time that the node was in sync and the store was up
	longOutage   atomic.Bool               // the store has been down for more than StaleIfError

	created time.Time
	joined  atomic.Bool               // Replicate is set and a barrier was raised, as on first contact with a peer
	horizon atomic.Pointer[time.Time] // replicas that began before it are dropped; all are while it is nil
	reset   atomic.Pointer[time.Time] // when Reset was last called
	ledger  ledger
	peers   atomic.Int64 // number of live peers; updated by keepAccounts

	life   context.Context // for store reads, which several callers may share; canceled by Close
	cancel context.CancelFunc
	reads  task.Group // also runs the loops of Start
}

// anyTable is a [Table] of any value type.
type anyTable interface {
	Invalidate(proto.Invalidate) bool
	notify(proto.Sender, proto.Notification)
	applyReplica(proto.Sender, proto.Replica, time.Time) bool
	revalidate(ctx context.Context, keys []proto.Key, read *volume) error
	drop(proto.Key)
	hold(proto.Unsettled)
	deadClass(proto.Key, []byte) (quota.Class, bool)
	abandonFills()
	served(proto.Key) (proto.Version, bool)
}

// New returns an engine without tables. The caller must close it, after the services that use it.
func New(opts Options) *Engine {
	opts.MaxBytes = cmp.Or(opts.MaxBytes, 256<<20)
	opts.InUseBytes = cmp.Or(opts.InUseBytes, int64(opts.MaxBytes/2))
	opts.MaxAge = cmp.Or(opts.MaxAge, time.Minute)
	opts.StaleIfError = cmp.Or(opts.StaleIfError, 5*time.Minute)
	if opts.InSync == nil {
		opts.InSync = func(time.Time) bool { return true }
	}
	if opts.Down == nil {
		opts.Down = func() bool { return false }
	}
	if opts.Congested == nil {
		opts.Congested = func() bool { return false }
	}
	if opts.Impaired == nil {
		opts.Impaired = func() bool { return false }
	}
	if opts.ServeStale == nil {
		opts.ServeStale = func() bool { return false }
	}
	if opts.Superseded == nil {
		opts.Superseded = func(proto.Sender) {}
	}
	if opts.CatchUp == nil {
		opts.CatchUp = func(time.Time) {}
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.Clock = cmp.Or(opts.Clock, proto.NewClock(opts.Now))
	opts.Skew = cmp.Or(opts.Skew, clock.NewSkew(opts.Now))
	e := &Engine{Options: opts, created: opts.Now()}
	e.unsettled.since = map[proto.Unsettled]time.Time{}
	e.memory.init(opts.MaxBytes)
	e.inUse = budget.New(opts.InUseBytes)
	e.life, e.cancel = context.WithCancel(context.Background())
	return e
}

// Close cancels the store reads in flight and waits for them.
func (e *Engine) Close() {
	e.cancel()
	e.reads.Close()
	for _, p := range e.memory.partitions() {
		p.StopAllGoroutines()
	}
}

func (e *Engine) table(kind proto.Kind) (anyTable, bool) {
	found, _ := e.tables.Load(kind)
	t, ok := found.(anyTable)
	return t, ok
}

// Kinds returns the number of tables.
func (e *Engine) Kinds() (n int) {
	e.eachTable(func(anyTable) { n++ })
	return n
}

func (e *Engine) eachTable(f func(anyTable)) {
	for _, t := range e.tables.Range {
		f(t.(anyTable))
	}
}

// Apply handles a notification from a peer. It drops the cache entry that the notification supersedes, and then calls
// [Kind.OnNotification]. It ignores notifications that are not about a record of a registered kind.
func (e *Engine) Apply(from proto.Sender, notification proto.Notification) {
	var about proto.Invalidate
	switch n := notification.(type) {
	case proto.Invalidate:
		about = n
	case proto.Event:
		about = n.Invalidate()
	case proto.LeaseFreed:
		about = proto.Invalidate{Key: n.Key, Version: n.Version}
	case proto.Unsettled:
		e.hold(n)
		return
	case proto.Touched:
		about.Key = n.Key
		if s, ok := e.memory.inspect(n.Key); ok && s.entry.revision().version < n.Version {
			s.set(outdated)
		}
	case proto.NextWriter:
		about.Key = n.Key
	case proto.Waiting:
		about.Key = n.Key
	}
	t, ok := e.table(about.Key.Kind)
	if !ok {
		return
	}
	if about.Version != 0 || about.Dead {
		e.Clock.Observe(about.Version)
		if t.Invalidate(about) {
			e.Superseded(from)
		}
	}
	t.notify(from, notification)
}

// RaiseBarrier moves the staleness barrier to the present, so that every cache entry is checked against the store
// before its next use. Call it when invalidations may have been lost. Its cost does not depend on the size of the
// cache.
func (e *Engine) RaiseBarrier() {
	// Marks are kept only once joined is set. Set it before reading the clock, so that every version that this node has
	// seen either is before the horizon or has left a mark.
	e.joined.Store(e.Replicate != nil)
	now := e.Now()
	advance(&e.horizon, now)
	advance(&e.barrier, now)
	e.stats.barriers.Add(1)
}

// advance moves a time forward to now.
func advance(limit *atomic.Pointer[time.Time], now time.Time) {
	for old := limit.Load(); old == nil || now.After(*old); old = limit.Load() {
		if limit.CompareAndSwap(old, &now) {
			return
		}
	}
}

// rejectReplicasInFlight makes the engine drop all replicas whose store operation has already begun. Before the first
// staleness barrier it leaves the horizon nil, which rejects every replica.
func (e *Engine) rejectReplicasInFlight() {
	if e.joined.Load() {
		advance(&e.horizon, e.Now())
	}
}

func (e *Engine) afterBarrier(began time.Time) bool {
	barrier := e.barrier.Load()
	return barrier == nil || began.After(*barrier)
}

// Reset drops all entries, and keeps operations in flight from adding theirs. Call it when the store may have gone back
// in time. A staleness barrier is not enough then: the entries would be served during an outage, and would win against
// the lower versions in the store.
func (e *Engine) Reset() {
	e.rejectReplicasInFlight()
	advance(&e.reset, e.Now())
	e.eachTable(anyTable.abandonFills)
	for _, p := range e.memory.partitions() {
		p.InvalidateAll()
	}
}

// retentionMargin covers delayed writes and clock skew.
const retentionMargin = 10 * time.Minute

// Retention returns the store TTL for a record that expires at deadline, if its kind reuses keys and therefore deletes
// by writing tombstones. For a tombstone, deadline is zero.
//
// Caches compare versions, so a key that is created again must continue from the version of its tombstone or expired
// record. The store must therefore keep that record while an older revision may still be in use: as a replica in
// flight, or as an entry that is served although it may have missed the invalidation. If a wrong clock has put the
// version in the future, the record must also outlive that time.
func (e *Engine) Retention(deadline time.Time, version proto.Version) time.Duration {
	now := e.Skew.Now()
	return max(now.Until(deadline), now.Until(version.Time()), 0) + e.ShortAge() + e.StaleIfError + retentionMargin
}

// Reserve grows the memory reservation held to the size of the largest record among keys. Call it before reading them.
// Requests keep records in memory even if the cache does not, and Reserve limits the large ones to InUseBytes in total.
// A record counts with the size that it had when it was last seen. Reserve waits for room like
// [budget.Reservation.Await]. The caller must release held.
func (e *Engine) Reserve(ctx context.Context, held *budget.Reservation, keys ...proto.Key) error {
	largest := 0
	for _, key := range keys {
		held.Account = key.Tenant
		largest = max(largest, e.sizes.Of(key))
	}
	if monitor.LaneOf(ctx) == monitor.LogoutLane {
		held.Account += "/logouts" // a separate share, so that the tenant's other requests cannot block a logout
	}
	return e.ReserveBytes(ctx, held, largest)
}

// ReserveBytes is like Reserve, for records that are never cached. The caller sets held.Account.
func (e *Engine) ReserveBytes(ctx context.Context, held *budget.Reservation, bytes int) error {
	held.Budget = e.inUse
	return held.Await(ctx, min(bytes, int(e.inUse.Limit()/2))) // capped, or a huge record would never fit
}
