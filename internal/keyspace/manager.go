package keyspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
	"unsafe"

	"klatch/internal/record/damage"
	"klatch/internal/record/near"
	"klatch/internal/sys/batch"
	"klatch/internal/sys/task"
	"klatch/proto"
	"klatch/store"
)

// ErrTooLarge is returned for a value over the limit. Nothing was changed.
var ErrTooLarge = errors.New("the value would be too large")

// Value is what a key holds. Values are shared, so do not change one; make a new one instead.
type Value = proto.Value

// Options configure a [Manager]. Store, News, Tenant and Writer are required.
type Options struct {
	Store  store.Store
	News   near.Publisher
	Tenant string
	Writer uint64 // identifies this run of the node: a new number at each start

	MaxBytes   int                      // size limit of one value. Default 1 MiB
	NearBytes  uint64                   // memory for all cache entries. Default as in near.Options
	MaxAge     time.Duration            // maximum age of a cache entry. Default as in near.Options
	Outage     time.Duration            // see near.Options
	InSync     func(now time.Time) bool // see near.Options. Default: always
	ServeStale func() bool              // see near.Options. Default: never

	Rules []Rule // see Mode

	Clock *proto.Clock     // makes the versions of this node. Default: a new clock that reads Now
	Now   func() time.Time // default time.Now
}

// Manager keeps the values of one tenant on one node. It is safe for concurrent use.
type Manager struct {
	opts     Options
	near     *near.Cache[*revision]
	watchers *watchers
	lists    *lists
	queues   *queues

	life  context.Context // ends with Close
	end   context.CancelFunc
	tasks *task.Group
}

// New returns a manager. Call Close when you no longer need it.
func New(opts Options) (*Manager, error) {
	opts.MaxBytes = cmp.Or(opts.MaxBytes, 1<<20)
	opts.MaxAge = cmp.Or(opts.MaxAge, time.Minute)
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.Clock = cmp.Or(opts.Clock, proto.NewClock(opts.Now))
	m := &Manager{
		opts: opts, tasks: &task.Group{},
		watchers: &watchers{all: map[proto.Key]map[*func()]bool{}},
		lists:    &lists{all: map[listKey]*list{}, slot: make(chan struct{}, 1)},
		queues:   &queues{all: map[proto.Key]*batch.Queue[*queued]{}},
	}
	m.life, m.end = context.WithCancel(context.Background())
	var err error
	m.near, err = near.New(near.Options[*revision]{
		Store: opts.Store, Decode: m.decode, Missing: func() *revision { return &revision{record: &Value{}} }, News: opts.News,
		MaxBytes: opts.NearBytes, MaxAge: opts.MaxAge, Outage: opts.Outage, InSync: opts.InSync,
		ServeStale: opts.ServeStale, Now: opts.Now,
	})
	if err != nil {
		return nil, err
	}
	if opts.InSync != nil {
		m.tasks.Go(m.notifyWhileUntrusted)
	}
	return m, nil
}

// Tenant returns a manager for another tenant. Both managers share their memory, and closing m closes both. name is the storage
// space of the tenant. If maxBytes is zero, the size limit of m applies.
func (m *Manager) Tenant(name string, maxBytes int) *Manager {
	other := *m
	other.opts.Tenant, other.opts.MaxBytes = name, cmp.Or(maxBytes, m.opts.MaxBytes)
	return &other
}

// Space returns the storage space of the tenant. It is empty if m is nil.
func (m *Manager) Space() string {
	if m == nil {
		return ""
	}
	return m.opts.Tenant
}

// Close stops the reads and background tasks of the managers of all tenants.
func (m *Manager) Close() {
	m.end()
	m.tasks.Close()
	m.near.Close()
}

// Stats returns the counts of the near cache.
func (m *Manager) Stats() near.Stats { return m.near.Stats() }

// Apply processes a change that another node has reported, for any tenant. It ignores items that are not about values.
func (m *Manager) Apply(item proto.Notification) {
	if news, ok := item.(proto.Invalidate); ok && news.Key.Kind == proto.KindValue {
		m.opts.Clock.Observe(news.Version)
		m.near.Apply(news)
		m.watchers.tell(news.Key)
	}
}

// Fence makes this node compare each copy with the store before it uses the copy again.
func (m *Manager) Fence() {
	m.near.Fence()
	m.watchers.tellAll()
}

// Reset drops all cached values.
func (m *Manager) Reset() { m.near.Reset() }

// decode also turns a damaged record into a tombstone, because a client cannot repair it, but can set the key again.
func (m *Manager) decode(key proto.Key, value []byte) (*revision, error) {
	record, err := proto.DecodeValue(value)
	if errors.Is(err, proto.ErrCorrupt) {
		damage.Report(m.opts.Store, key, value, err)
		return &revision{record: &Value{}}, nil
	}
	if err != nil {
		return nil, err
	}
	m.opts.Clock.Observe(record.Version)
	return &revision{record: record, size: len(value)}, nil
}

// Get returns the value of a key, or nil if there is none. A value in memory costs no allocation. A lock is always read from the store.
func (m *Manager) Get(ctx context.Context, database int, name []byte) (*Value, error) {
	now := m.opts.Now()
	flushed, err := m.flushed(ctx, now, database)
	if err != nil {
		return nil, err
	}
	if len(m.opts.Rules) > 0 && m.mode(name) == Latest {
		return m.latest(ctx, database, name, flushed)
	}
	var buffer [64]byte
	id := recordID(buffer[:0], database, name)
	// The key is only valid during this call, so the cache must not keep it.
	if copy, ok := m.near.Hit(m.key(unsafe.String(&id[0], len(id))), now); ok {
		if v := copy.Value.value(now, flushed); v == nil || !v.Lock {
			return v, nil
		}
		return m.latest(ctx, database, name, flushed)
	}
	copy, err := m.read(ctx, string(id), near.Want{Arrived: now})
	if copy == nil || err != nil {
		return nil, err
	}
	return copy.Value.value(now, flushed), nil
}

// latest reads the store.
func (m *Manager) latest(ctx context.Context, database int, name []byte, flushed proto.Version) (*Value, error) {
	now := m.opts.Now()
	copy, err := m.read(ctx, string(recordID(nil, database, name)), near.Want{Level: near.Latest, Arrived: now})
	if copy == nil || err != nil {
		return nil, err
	}
	return copy.Value.value(now, flushed), nil
}

func (m *Manager) key(id string) proto.Key {
	return proto.Key{Tenant: m.opts.Tenant, Kind: proto.KindValue, ID: id}
}

// read returns the record with this id, or nil if there is none.
func (m *Manager) read(ctx context.Context, id string, want near.Want) (*near.Copy[*revision], error) {
	copy, err := m.near.Get(ctx, m.key(id), want)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading a value: %w", err)
	}
	return copy, nil
}
