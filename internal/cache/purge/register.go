package purge

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/internal/sys/batch"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/task"
	"klatch/proto"
	"klatch/store"
)

// Publisher sends stamps to the other nodes.
type Publisher interface {
	// Confirm sends the items to all live nodes. It waits, for a limited time, until these nodes have applied the items. It
	// returns the names of the nodes that have not confirmed in time.
	Confirm(ctx context.Context, items ...proto.Notification) (unconfirmed []string)
}

// Options configure a [Register]. Store and Publisher are required.
type Options struct {
	Store     store.Store
	Publisher Publisher
	// InSync reports whether this node has received all news that the other nodes have sent so far. While it returns false,
	// every call of Current asks the store. Default: always true.
	InSync func(now time.Time) bool

	// Lifetime is the longest time that a cache may use an object after its fetch. Older stamps are removed, because no object
	// needs them any more. Default DefaultLifetime.
	Lifetime time.Duration
	// MaxGenerations is the maximum number of stamps of a tenant. If there are more, one stamp for the whole tenant replaces the older
	// half. This is called a compaction. Default 4096.
	MaxGenerations int
	// Renew is called before a compaction takes effect on this node. The compaction invalidates all objects with a low epoch,
	// even if their scopes were not purged. To keep the valid objects of the tenant, Renew should store the new epoch with each
	// of them. Default: these objects are fetched again.
	Renew func(tenant string, epoch uint64)
	// MaxAge is how long a node uses the stamps that it has read. After this time it reads the store again. Default 60 s.
	MaxAge time.Duration
	// StaleIfError is how much longer than MaxAge a node uses these stamps while the store is down. Default 5 m.
	StaleIfError time.Duration
	// Down reports whether the store is known to be unreachable. While Down returns true, requests use the older stamps that
	// StaleIfError allows, and do not wait for the store. Default: always false.
	Down func() bool
	// ServeStale reports whether older purge generations may be used even if invalidations may be missing. Default:
	// always false.
	ServeStale func() bool
	// Now is the clock. Default time.Now.
	Now func() time.Time
}

// DefaultLifetime is the default of Options.Lifetime.
const DefaultLifetime = 30 * 24 * time.Hour

const (
	// storeTimeout is the time limit for one read of a tenant's record. It is also the limit for one write, with all attempts.
	storeTimeout = 5 * time.Second
	// If a read of the store began at most joinWithin ago, further requests may wait for its result. They may get stamps that are
	// as old as the start of the read. So the time must be short: a node that may have missed news learns of new stamps only from
	// the store.
	joinWithin = 100 * time.Millisecond
)

// Register has the stamps of all tenants on one node. It is safe for concurrent use.
type Register struct {
	opts    Options
	records record.Uncached[proto.PurgeRecord]
	fence   atomic.Pointer[time.Time]
	floor   atomic.Uint64 // see PurgeBefore
	stats   counters

	life   context.Context // ends with Close
	cancel context.CancelFunc
	tasks  task.Group

	mu      sync.RWMutex // guards tenants
	tenants map[string]*tenant
	recent  recent
}

// New returns an empty register. Call Close when you no longer need it.
func New(opts Options) (*Register, error) {
	if opts.Store == nil || opts.Publisher == nil {
		return nil, errors.New("purge: Store and Publisher are required")
	}
	if opts.InSync == nil {
		opts.InSync = func(time.Time) bool { return true }
	}
	opts.Lifetime = cmp.Or(opts.Lifetime, DefaultLifetime)
	opts.MaxGenerations = cmp.Or(opts.MaxGenerations, 4096)
	opts.MaxAge = cmp.Or(opts.MaxAge, time.Minute)
	opts.StaleIfError = cmp.Or(opts.StaleIfError, 5*time.Minute)
	if opts.Down == nil {
		opts.Down = func() bool { return false }
	}
	if opts.ServeStale == nil {
		opts.ServeStale = func() bool { return false }
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	life, cancel := context.WithCancel(context.Background())
	return &Register{
		opts: opts, records: record.Uncached[proto.PurgeRecord]{Store: opts.Store, Decode: proto.DecodePurgeRecord, Corrupt: opts.all},
		life: life, cancel: cancel, tenants: map[string]*tenant{},
	}, nil
}

// Close stops all reads and raises, and waits until they have ended.
func (r *Register) Close() {
	r.cancel()
	r.tasks.Close()
	r.Fence() // no more news arrives, so no object may be used any more
}

// Latest makes sure that this node knows the current stamps. It returns the highest epoch that the node knows, from the store or
// from news. Call Latest before each use of an object. If Latest fails, do not use any cached object. An object that has
// this epoch is alive. For others, call Alive: stamps may arrive in any order, so the epoch can stay the same although one has arrived.
//
// Latest reads the store only if the last read is too old or if news may have been missed. While the store is down, Latest accepts
// an older read if no invalidation can be missing, because otherwise all requests would go to the origins.
func (r *Register) Latest(ctx context.Context, tenant string) (epoch uint64, err error) {
	view, err := r.View(ctx, tenant)
	if err != nil {
		return 0, err
	}
	return view.latest, nil
}

// View stands for the stamps of one tenant that this node knew at one moment.
type View struct {
	latest uint64 // this and looked are as in tenant
	looked time.Time
	ended  atomic.Bool
}

// View is like Latest, but returns the current view. If Alive then returns true for an object, the object stays valid while
// [Register.Holds] returns true for this view.
func (r *Register) View(ctx context.Context, tenant string) (*View, error) {
	t := r.tenant(tenant)
	if err := r.inform(ctx, t); err != nil {
		return nil, err
	}
	return t.view.Load(), nil
}

// Holds reports whether the stamps are certainly still as in the view, which may be nil. It takes no lock and writes nothing, so
// readers on many processors do not slow each other down.
func (r *Register) Holds(view *View, now time.Time) bool {
	return view != nil && !view.ended.Load() && r.usable(view.looked, now, r.opts.MaxAge)
}

// Current is like Latest, but returns the epoch of the store and ignores epochs from news. Call Current before each fetch, and
// keep the epoch with the object. If stamps have arrived as news since the last read, Current reads the store again.
func (r *Register) Current(ctx context.Context, tenant string) (epoch uint64, err error) {
	t := r.tenant(tenant)
	if err := r.inform(ctx, t); err != nil {
		return 0, err
	}
	epoch, unsure := t.state()
	if !unsure {
		return epoch, nil
	}
	if err := r.refresh(ctx, t, r.opts.Now()); err != nil {
		return 0, err
	}
	return t.known(), nil
}

// inform makes sure that this node knows the current stamps. It reads the store only if the last read is no longer usable.
func (r *Register) inform(ctx context.Context, t *tenant) error {
	now := r.opts.Now()
	looked := t.view.Load().looked
	if r.usable(looked, now, r.opts.MaxAge) || r.opts.Down() && r.usable(looked, now, r.opts.MaxAge+r.opts.StaleIfError) {
		return nil
	}
	if r.opts.ServeStale() && clock.Elapsed(looked, now) <= r.opts.MaxAge+r.opts.StaleIfError {
		return nil
	}
	return r.refresh(ctx, t, now)
}

// usable reports whether the last read of the stamps is good enough. looked is when this read began. A read is not usable if it
// is older than maxAge, if a fence was raised after it began, or if news may have been missed.
func (r *Register) usable(looked, now time.Time, maxAge time.Duration) bool {
	if looked.IsZero() || clock.Elapsed(looked, now) > maxAge {
		return false
	}
	if fence := r.fence.Load(); fence != nil && !looked.After(*fence) {
		return false
	}
	return r.opts.InSync(now)
}

// Alive reports whether an object is still valid. epoch is the epoch that was kept with the object, and scopes are all its
// scopes. Alive uses only the stamps that this node already knows, so call Latest or Current first. It neither allocates nor waits
// for the store.
func (r *Register) Alive(tenant string, epoch uint64, scopes ...string) bool {
	return r.tenant(tenant).alive(epoch, scopes)
}

// Apply processes news from another node. A stamp in the news invalidates objects at once, but its epoch is never kept with new
// objects. Apply ignores news that is not about stamps. It also ignores stamps of a tenant that this node has not served yet,
// because the first request for this tenant reads the store.
func (r *Register) Apply(item proto.Notification) {
	generation, ok := item.(proto.Purge)
	if !ok {
		return
	}
	r.mu.RLock()
	t := r.tenants[generation.Tenant]
	r.mu.RUnlock()
	if t == nil || !t.apply(r.opts.MaxGenerations, generation) {
		return
	}
	r.stats.applied.Add(1)
	if t.behind(r.opts.MaxGenerations / 8) { // read the new stamps before a compaction replaces them in the store
		r.tasks.Go(func() { _ = r.refresh(r.life, t, r.opts.Now()) }) // if this fails, the next use reads them
	}
}

// Fence makes this node read the stamps of each tenant from the store before their next use.
func (r *Register) Fence() {
	now := r.opts.Now()
	for old := r.fence.Load(); old == nil || now.After(*old); old = r.fence.Load() {
		if r.fence.CompareAndSwap(old, &now) {
			return
		}
	}
}

// PurgeBefore invalidates all objects of all tenants, also those on disk. Call it on every node with the time at which the store was
// found to have lost writes, because it is unknown which purges are missing and which epochs will be used again.
//
// The first node that reads the record of a tenant purges the tenant, with the time as its epoch; see Options.all. Until that has
// succeeded, no object of the tenant is used.
func (r *Register) PurgeBefore(lost time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.floor.Store(max(r.floor.Load(), uint64(lost.UnixMilli())))
	for _, t := range r.tenants {
		t.forgetRead()
	}
}

// Recent returns the last stamps that this node itself has raised. Nodes send these stamps to each other when they exchange their
// state.
func (r *Register) Recent() []proto.Notification { return r.recent.items() }

// Forget frees the memory of a tenant that was removed.
func (r *Register) Forget(tenant string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tenants[tenant]; t != nil {
		t.view.Load().ended.Store(true)
	}
	delete(r.tenants, tenant)
}

// tenant returns the stamps of a tenant that this node knows. If the tenant is new here, tenant adds it. So the caller must make
// sure that the tenant exists.
func (r *Register) tenant(name string) *tenant {
	r.mu.RLock()
	t := r.tenants[name]
	r.mu.RUnlock()
	if t != nil {
		return t
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if t = r.tenants[name]; t == nil {
		t = &tenant{name: name, scopes: map[string]uint64{}}
		t.queue = batch.New[*request](batch.Options{Capacity: maxWaiting})
		t.view.Store(&View{})
		r.tenants[name] = t
	}
	return t
}

// refresh reads the tenant's record from the store, or joins a read in flight.
func (r *Register) refresh(ctx context.Context, t *tenant, now time.Time) error {
	call, leader := t.joinRead(r.fence.Load(), now)
	finish := func(err error) {
		t.reads.Remove(struct{}{}, call)
		call.Finish(err)
	}
	if leader && !r.tasks.Go(func() { finish(r.read(t, call)) }) {
		finish(ErrClosed)
	}
	if call.Wait(ctx) != nil {
		return errors.Join(store.ErrUnavailable, ctx.Err())
	}
	return call.Err()
}

func (r *Register) read(t *tenant, l *read) error {
	ctx, cancel := context.WithTimeout(r.life, storeTimeout)
	defer cancel()
	r.stats.reads.Add(1)
	known := t.known()
	record, err := r.load(ctx, t.name)
	if err == nil && record.Floor < r.floor.Load() {
		if _, err = r.Purge(ctx, t.name, whole); err == nil {
			record, err = r.load(ctx, t.name)
		}
	}
	if err != nil {
		return err
	}
	r.renew(t, record)
	t.read(record, l)
	if record.Epoch < known {
		// The store has lost writes that it had acknowledged. For example, the store was restored from a backup, or a fail-over
		// has lost the last writes. It is unknown which stamps are missing, so purge the whole tenant. This also raises the epoch
		// above all lost epochs, so that none of them is used again.
		r.tasks.Go(func() { _, _ = r.Purge(r.life, t.name, whole) }) // if this fails, the next read tries again
	}
	return nil
}

// renew calls Options.Renew if next, the new record, has a new compaction. Without the stamps that the compaction replaces, the
// node cannot know which objects are valid. So renew does nothing if this node does not know all these stamps.
func (r *Register) renew(t *tenant, next proto.PurgeRecord) {
	if epoch := t.known(); r.opts.Renew != nil && t.below(next.Floor) && next.Floor <= epoch {
		r.opts.Renew(t.name, epoch)
	}
}

// load returns a tenant's record from the store, or an empty record if there is none. It replaces a damaged record.
func (r *Register) load(ctx context.Context, tenant string) (proto.PurgeRecord, error) {
	key, damaged := proto.PurgesKey(tenant), false
	records := r.records
	records.Corrupt = func() proto.PurgeRecord { damaged = true; return r.opts.all() }
	copy, err := records.Get(ctx, key, record.Want{})
	if damaged {
		copy, err = records.Put(ctx, record.Write[proto.PurgeRecord]{
			Key: key, Base: copy, Value: copy.Value, Encoded: copy.Value.Encode(), TTL: store.Forever, Durable: true,
		})
	}
	if errors.Is(err, store.ErrNotFound) {
		return proto.PurgeRecord{}, nil
	}
	if err != nil {
		return proto.PurgeRecord{}, err
	}
	return copy.Value, nil
}

// all returns the record that purges everything. It stands for a damaged record, because it is unknown what that one has purged.
// Its epoch is above every earlier one: epochs count purges, and there is less than one purge in a millisecond.
func (o *Options) all() proto.PurgeRecord {
	epoch := uint64(o.Now().UnixMilli())
	return proto.PurgeRecord{Epoch: epoch, Floor: epoch}
}
