package keyspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
	"unsafe"

	"klatch/cluster"
	"klatch/internal/budget"
	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// ErrTooLarge is returned when a value exceeds the size limit. The write is not applied.
var ErrTooLarge = errors.New("the value would be too large")

// Options configure a [Manager]. Records and Tenant are required.
type Options struct {
	Records  *record.Engine
	Tenant   string
	MaxBytes int // size limit of a value, and of a key. Default 16 MiB

	// Protected lists the patterns of keys that hold sessions or locks. They have their own quota, and are never
	// evicted.
	Protected []string
	// Peers take part in flushes and evictions, and in the permits for contended keys. Default: no peers.
	Peers cluster.Peers
	// Publish sends a keyspace event to the subscribers of a tenant's channel. Default: events are dropped.
	Publish func(tenant, channel, message string)
	// PublishGap tells a tenant's subscribers that they may have missed a message or event. It is optional.
	PublishGap func(tenant string)
	// Sharded is set if the driver is a store.Scanner.
	Sharded bool
}

// Manager manages one tenant's values on one node. It is safe for concurrent use.
type Manager struct {
	opts     Options
	records  *record.Engine
	table    *record.Table[*revision]
	expiries *expiries
	tracking *trackingTable
	listings chan struct{} // semaphore; see maxListings
	queues   *queues
	permits  *permits
	tickets  *sequencer
	sweeps   *sweeps
	stats    *tenantStats
	pending  *pendingTrees

	maxVictims int // tests lower it

	life  context.Context // canceled by Close
	end   context.CancelFunc
	tasks *task.Group
}

// New returns a Manager. The caller must close it.
func New(opts Options) (*Manager, error) {
	if opts.Records == nil || opts.Tenant == "" {
		return nil, errors.New("keyspace: Records and Tenant are required")
	}
	opts.MaxBytes = cmp.Or(opts.MaxBytes, 16<<20)
	if opts.Publish == nil {
		opts.Publish = func(_, _, _ string) {}
	}
	m := &Manager{
		opts: opts, records: opts.Records, tasks: &task.Group{}, pending: &pendingTrees{},
		expiries: &expiries{pending: map[proto.Key]bool{}},
		tracking: newTrackingTable(opts.Records.InUseBytes),
		listings: make(chan struct{}, min(max(opts.Records.InUseBytes/listingBytes, 2), maxListings)),
		sweeps:   &sweeps{next: map[sweepKey]bool{}},
		stats:    &tenantStats{all: map[string]Stats{}},
		queues:   &queues{byKey: map[proto.Key]*queue{}},
		tickets:  &sequencer{byKey: map[proto.Key][]*ticket{}},
		permits:  &permits{until: map[proto.Key]time.Time{}},
	}
	m.maxVictims = int(min(max(opts.Records.InUseBytes/victimBytes, minVictims), maxVictims))
	m.expiries.deadlines.Limit = m.records.MaxTimers
	m.life, m.end = context.WithCancel(context.Background())
	m.table = record.NewTable(m.records, record.Kind[*revision]{
		ID: Kind, Decode: decode, Missing: absent,
		// A client cannot repair a corrupt value, but it can set the key again.
		Corrupt:    func(error) (*revision, error) { return absent(), nil },
		Replicable: func(proto.Key, *revision) bool { return true },
		OnChange:   m.tracking.report,
	})
	return m, nil
}

// Tenant returns a manager for the tenant with storage space name. It shares its cache with m and is closed with it.
func (m *Manager) Tenant(name string) *Manager {
	other := *m
	other.opts.Tenant = name
	return &other
}

// Space returns the tenant's storage space, or "" if m is nil.
func (m *Manager) Space() string {
	if m == nil {
		return ""
	}
	return m.opts.Tenant
}

// MaxBytes returns the size limit of a key or value.
func (m *Manager) MaxBytes() int { return m.opts.MaxBytes }

// Close stops the background tasks of all tenants' managers.
func (m *Manager) Close() {
	m.end()
	m.expiries.deadlines.Close()
	m.tracking.deadlines.Close()
	m.tasks.Close()
}

func decode(_ proto.Key, data []byte) (*revision, error) {
	r := &revision{}
	if err := r.record.Decode(data); err != nil {
		return nil, err
	}
	return r.seal(data), nil
}

func absent() *revision { return &revision{} }

// Get returns the value of a key, or nil if it does not exist. A cache hit does not allocate.
func (m *Manager) Get(ctx context.Context, database int, name []byte) (*Value, error) {
	now := m.records.Now()
	h, err := m.header(ctx, now, database)
	if err != nil {
		return nil, err
	}
	var buffer [maxIDBytes]byte
	id := recordID(buffer[:0], database, name)
	// The key aliases buffer, so the cache must not retain it.
	if entry, ok := m.table.Hit(m.key(unsafe.String(&id[0], len(id))), now); ok {
		noteRead(entry, now)
		return valueOf(entry, now, h.flushed), nil
	}
	own := string(id)
	var held budget.Reservation
	defer held.Release()
	if err := m.records.Reserve(ctx, &held, m.key(own)); err != nil {
		return nil, err
	}
	entry, err := m.read(m.inLane(ctx, database, name), own, record.Want{Arrived: now})
	if err == nil {
		err = m.checkDeadline(entry, now, h.flushed)
	}
	if err != nil {
		return nil, err
	}
	m.noteExpired(own, entry, now, h)
	noteRead(entry, now)
	return valueOf(entry, now, h.flushed), nil
}

// checkDeadline returns record.ErrClockSkew if e, which may be nil, holds a value that has expired by only some of the
// cluster's clocks. Otherwise this node's clock can decide.
func (m *Manager) checkDeadline(e *cacheEntry, now time.Time, flushed proto.Version) error {
	if e == nil || e.Value.record.Type == 0 || e.Value.record.flushedBy(flushed) {
		return nil
	}
	_, err := m.records.Expired(e.Value, now)
	return err
}

// Skew returns the time by which deadlines are set and judged.
func (m *Manager) Skew() *clock.Skew { return m.records.Skew }

// GetCached is like a Get of each name in turn, but never reads the store. It stops at the first name that needs the
// store, and after [record.MaxHits] names. It appends the values to dst, and does not allocate otherwise.
//
// For many names it is faster than Get; see [record.Table.Hits].
func (m *Manager) GetCached(dst []*Value, database int, names [][]byte) []*Value {
	var (
		buffers [record.MaxHits][maxIDBytes]byte // the keys alias these, as in Get
		keys    [record.MaxHits]proto.Key
		entries [record.MaxHits]*cacheEntry
		n       int
	)
	for ; n < min(len(names), len(keys)); n++ {
		id := recordID(buffers[n][:0], database, names[n])
		keys[n] = m.key(unsafe.String(&id[0], len(id)))
	}
	now, flushKey := m.records.Now(), m.key(flushIDs[database])
	flush, ok := m.table.Hit(flushKey, now)
	if !ok || headerOf(&flush.Value.record).flushing {
		return dst
	}
	hits := m.table.Hits(entries[:0], keys[:n], now)
	// Otherwise one name could have a value from after a flush, and the next a value from before it.
	if again, _ := m.table.Peek(flushKey); again != flush {
		return dst
	}
	flushed := flushVersion(&flush.Value.record)
	for _, entry := range hits {
		noteRead(entry, now)
		dst = append(dst, valueOf(entry, now, flushed))
	}
	return dst
}

func (m *Manager) key(id string) proto.Key {
	return proto.Key{Tenant: m.opts.Tenant, Kind: Kind, ID: id}
}

// keyOf returns the record key for a name.
func (m *Manager) keyOf(database int, name []byte) proto.Key {
	return m.key(string(recordID(nil, database, name)))
}

// read returns the record with the given ID, or nil if it does not exist.
func (m *Manager) read(ctx context.Context, id string, want record.Want) (*cacheEntry, error) {
	entry, err := m.table.Get(ctx, m.key(id), want)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading a value: %w", err)
	}
	return entry, nil
}
