package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/record"
	"klatch/internal/sys/task"
	"klatch/proto"
	"klatch/store"
)

const (
	// refreshInterval is the pause between two reads of the log. After a failed read, the pause is retryInterval. While
	// the node may have missed news, the pause is also retryInterval.
	refreshInterval = time.Minute
	retryInterval   = time.Second
	// syncCheckInterval is how often the registry checks during a pause whether invalidations may be missing.
	syncCheckInterval = 250 * time.Millisecond
	// refreshTimeout is the time limit for one read of the log. This includes the shards, if they must be read too.
	refreshTimeout = 10 * time.Second
	// logBytes is the memory limit for copies of the log, in bytes.
	logBytes = 4 << 20
)

// Options configure a [Registry]. Store, Publisher, Home, Writer and Make are required.
type Options[T any] struct {
	Store     store.Store
	Lister    store.Lister // finds the records of removed tenants. If nil, these records stay until they expire
	Publisher record.Publisher
	Home      string // the first part of the keys of the log and the shards
	Writer    uint64 // identifies this run of the node: a new number at each start

	// Make returns the value that the node keeps for a tenant. The registry calls Make when the value is first used. It calls
	// Make again after the tenant has changed.
	Make func(*Site[T]) T
	// OnRemove is called after a tenant was removed, with the value of this tenant. Use it to free the memory that the node
	// needs for the tenant. Default: a function that does nothing.
	OnRemove func(*T)
	// Check returns an error if a tenant cannot have these settings. known has the present settings of the tenant. Check must
	// accept each setting that has not changed, even if this release of klatch does not know the setting. A later release may
	// have written it. Default: all settings are allowed.
	Check func(settings, known map[string]string) error
	// InSync reports whether this node has received all news that the other nodes have sent so far. Default: always true.
	InSync func(now time.Time) bool
	// ServeStale reports whether Get and List may return the known tenants although the store is unavailable and InSync
	// returns false. Default: always false.
	ServeStale func() bool

	Clock  *proto.Clock     // makes the versions that this node writes. Default: a new clock that reads Now
	Now    func() time.Time // default time.Now
	Logger *zap.Logger      // default: nothing is logged
}

// Registry knows all tenants on one node. It is safe for concurrent use.
type Registry[T any] struct {
	opts   Options[T]
	engine *record.Engine
	logs   *record.Table[*log]

	current  atomic.Pointer[state[T]] // never nil
	mu       sync.Mutex               // held while current is replaced
	removals removals
	// resets counts the calls of Reset. reloaded is its value at the start of the last reload that followed one.
	resets, reloaded atomic.Uint64

	loaded chan struct{} // closed after the first successful read of the tenants
	wake   chan struct{} // a value in this channel makes run read the log at once
	life   context.Context
	cancel context.CancelFunc
	tasks  task.Group

	compacting, sweeping atomic.Bool // whether a background task of this kind is running; at most one of each runs
}

// New returns a registry and starts to read the tenants in the background. Call Close when you no longer need the registry.
func New[T any](opts Options[T]) (*Registry[T], error) {
	if opts.Store == nil || opts.Publisher == nil || opts.Home == "" || opts.Writer == 0 || opts.Make == nil {
		return nil, errors.New("tenant: Store, Publisher, Home, Writer and Make are required")
	}
	if opts.Check == nil {
		opts.Check = func(_, _ map[string]string) error { return nil }
	}
	if opts.OnRemove == nil {
		opts.OnRemove = func(*T) {}
	}
	if opts.InSync == nil {
		opts.InSync = func(time.Time) bool { return true }
	}
	if opts.ServeStale == nil {
		opts.ServeStale = func() bool { return false }
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.Clock = cmp.Or(opts.Clock, proto.NewClock(opts.Now))
	opts.Logger = cmp.Or(opts.Logger, zap.NewNop())
	// The log is invalidated by TenantChanged and always read from the store, so it stays out of the node's near cache.
	engine := record.New(record.Options{Store: opts.Store, Publisher: opts.Publisher, MaxBytes: logBytes, Now: opts.Now})
	logs := record.NewTable(engine, record.Kind[*log]{ID: proto.KindTenant, Decode: decodeLog})
	r := &Registry[T]{
		opts: opts, engine: engine, logs: logs,
		loaded: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	r.life, r.cancel = context.WithCancel(context.Background())
	r.current.Store(&state[T]{table: newTable[T]()})
	r.tasks.Go(r.run)
	return r, nil
}

// Close stops the background tasks and waits until they have ended.
func (r *Registry[T]) Close() {
	r.cancel()
	r.tasks.Close()
	r.engine.Close()
}

// Loaded returns a channel that is closed when this node has read all tenants. Until then, Find returns nil.
func (r *Registry[T]) Loaded() <-chan struct{} { return r.loaded }

// Find returns the tenant that has this host, or nil. The host must have the form that authority.Parse returns. It may have a
// port.
func (r *Registry[T]) Find(host string) *Site[T] { return r.current.Load().find(host) }

// Named returns the tenant with that name, or nil.
func (r *Registry[T]) Named(name string) *Site[T] { return r.current.Load().names.get(name) }

// InSpace returns the tenant with this space, or nil. The keys of a tenant's records begin with its space.
func (r *Registry[T]) InSpace(space string) *Site[T] {
	name, made, _ := strings.Cut(space, "~")
	var digits [13]byte // Site.Space would allocate, for each pipeline of a Redis client
	if site := r.Named(name); site != nil && string(strconv.AppendUint(digits[:0], uint64(site.Made), 36)) == made {
		return site
	}
	return nil
}

// Version returns the version of the last change that this node knows, or 0 if it knows none.
func (r *Registry[T]) Version() proto.Version { return r.current.Load().record().Version }

// Len returns the number of tenants.
func (r *Registry[T]) Len() int { return r.current.Load().names.len() }

// All returns all tenants with their names, in any order.
func (r *Registry[T]) All() iter.Seq2[string, *Site[T]] { return r.current.Load().names.all() }

// Get returns the newest definition of a tenant, or ErrNotFound. While the store does not answer, it returns the definition that
// this node knows, or the error of the store if that may be stale.
func (r *Registry[T]) Get(ctx context.Context, name string) (*proto.Tenant, error) {
	known, err := r.newest(ctx)
	if err != nil {
		return nil, err
	}
	site := known.names.get(name)
	if site == nil {
		return nil, fmt.Errorf("%w: %.80q", ErrNotFound, name)
	}
	return site.Tenant, nil
}

// List returns one page of tenants, sorted by name. most is the size limit of the page. after is the last name of the previous
// page, or empty. more is true if there are further tenants. While the store does not answer, List returns the tenants that this
// node knows, like Get.
func (r *Registry[T]) List(ctx context.Context, after string, most int) (page []*proto.Tenant, more bool, err error) {
	known, err := r.newest(ctx)
	if err != nil {
		return nil, false, err
	}
	names := make([]string, 0, known.names.len())
	for name := range known.names.all() {
		names = append(names, name)
	}
	slices.Sort(names)
	begin, found := slices.BinarySearch(names, after)
	if found {
		begin++
	}
	names = names[begin:]
	for _, name := range names[:min(most, len(names))] {
		page = append(page, known.names.get(name).Tenant)
	}
	return page, len(names) > most, nil
}

func (r *Registry[T]) newest(ctx context.Context) (*state[T], error) {
	known, err := r.refresh(ctx)
	if err != nil && (r.opts.InSync(r.opts.Now()) || r.opts.ServeStale()) {
		return r.current.Load(), nil
	}
	return known, err
}

// Apply processes news from another node. It ignores news that is not about tenants. If the news says that a tenant was removed,
// this node must read the log before it serves the tenant again; see Removal.
func (r *Registry[T]) Apply(item proto.Notification) {
	changed, ok := item.(proto.TenantChanged)
	if !ok {
		return
	}
	r.opts.Clock.Observe(changed.Version)
	if r.current.Load().record().Version >= changed.Version {
		return // this node has read the change from the log already
	}
	if changed.Removed {
		r.removals.add(changed.Name, r.Named(changed.Name) != nil)
	}
	r.refreshSoon()
}

// Removal returns nil if the tenant can be served. If news says that the tenant was removed, the node must first read the log.
// Then Removal returns a channel that is closed after this read. Wait for the channel, and look up the tenant again.
func (r *Registry[T]) Removal(site *Site[T]) <-chan struct{} { return r.removals.wait(site.Name) }

// RaiseBarrier makes the registry read the log soon. Call it when this node may have missed news.
func (r *Registry[T]) RaiseBarrier() { r.refreshSoon() }

// Reset makes the registry read all tenants again soon. Call it when the store may have gone back in time: the log may then be newer
// than the known one without containing it.
func (r *Registry[T]) Reset() {
	r.engine.Reset()
	r.resets.Add(1)
	r.refreshSoon()
}

// Refresh reads the log now. Afterwards the registry has the tenants of the store.
func (r *Registry[T]) Refresh(ctx context.Context) error {
	_, err := r.refresh(ctx)
	return err
}

func (r *Registry[T]) refreshSoon() {
	select {
	case r.wake <- struct{}{}:
	default: // run will read the log soon anyway
	}
}

// retire calls Options.OnRemove for a removed tenant, in the background. It does nothing if site is nil. If the site has no value
// yet, retire makes one. OnRemove must be called in any case, because an earlier definition of the tenant may have had a value.
func (r *Registry[T]) retire(site *Site[T]) {
	if site != nil {
		r.tasks.Go(func() { r.opts.OnRemove(site.Value()) })
	}
}

// run reads the log again and again until the registry is closed.
func (r *Registry[T]) run() {
	known, failing := false, false
	for {
		ctx, cancel := context.WithTimeout(r.life, refreshTimeout)
		_, err := r.refresh(ctx)
		cancel()
		if r.life.Err() != nil {
			return
		}
		if err != nil && !failing {
			r.opts.Logger.Warn("cannot read the tenants from the store; this node continues to serve the tenants that it knows", zap.Int("known", r.Len()), zap.Error(err))
		}
		failing = err != nil
		if !known && !failing {
			known = true
			close(r.loaded)
		}
		r.sweepRemoved()
		r.pause(failing)
	}
}

// pause waits until the next read of the log is due, or until the registry is closed.
func (r *Registry[T]) pause(failing bool) {
	ticker := time.NewTicker(syncCheckInterval)
	defer ticker.Stop()
	for waited := syncCheckInterval; ; waited += syncCheckInterval {
		select {
		case <-r.life.Done():
			return
		case <-r.wake:
			return
		case <-ticker.C:
		}
		// Look one tick ahead, so that the read begins before the staleness bound is exceeded.
		unsure := failing || !r.opts.InSync(r.opts.Now().Add(syncCheckInterval))
		if waited >= refreshInterval || unsure && waited >= retryInterval {
			return
		}
	}
}
