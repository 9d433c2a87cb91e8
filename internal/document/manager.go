package document

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"klatch/cluster"
	"klatch/internal/record/damage"
	"klatch/internal/record/near"
	"klatch/internal/record/once"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/task"
	"klatch/proto"
	"klatch/store"
)

// Options configure a [Manager]. Store, News, Tenant and Writer are required.
type Options struct {
	Store  store.Store
	News   near.Publisher
	Tenant string
	Writer uint64 // identifies this run of the node: a new number at each start

	Node string // the name of this node
	// Peers carries the requests to end read leases. Default: this node is alone.
	Peers cluster.Caller

	MaxBytes   int                      // size limit of one body. Default 1 MiB
	NearBytes  uint64                   // memory for all cache entries. Default as in near.Options
	MaxAge     time.Duration            // maximum age of a cache entry. Default as in near.Options
	Outage     time.Duration            // see near.Options
	InSync     func(now time.Time) bool // see near.Options. Default: always
	ServeStale func() bool              // see near.Options. Default: never

	Clock *proto.Clock     // makes the versions of this node. Default: a new clock that reads Now
	Now   func() time.Time // default time.Now
}

// Manager keeps the documents of one tenant on one node. It is safe for concurrent use.
type Manager struct {
	opts Options
	*shared
}

// shared has the parts that the managers of all tenants on one node use together.
type shared struct {
	near *near.Cache[*revision]

	deadlines clock.Deadlines[name] // expiry times of the documents that this node has written
	working   chan struct{}         // limits how many tasks run at the same time
	tasks     task.Group            // the tasks that replace expired documents, or get read leases
}

// name identifies a document of any tenant.
type name struct{ tenant, id string }

// maxWorking is how many expired documents a node replaces by tombstones at the same time. Any other expired document is replaced
// when it is next read.
const maxWorking = 256

// New returns a manager. Call Close when you no longer need it.
func New(opts Options) (*Manager, error) {
	if opts.Store == nil || opts.News == nil || opts.Tenant == "" || opts.Writer == 0 {
		return nil, fmt.Errorf("%w: Store, News, Tenant and Writer are required", ErrInvalid)
	}
	opts.MaxBytes = cmp.Or(opts.MaxBytes, 1<<20)
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.Clock = cmp.Or(opts.Clock, proto.NewClock(opts.Now))
	m := &Manager{opts, &shared{working: make(chan struct{}, maxWorking)}}
	var err error
	m.near, err = near.New(near.Options[*revision]{
		Store: opts.Store, Decode: m.decode, News: opts.News,
		MaxBytes: opts.NearBytes, MaxAge: opts.MaxAge, Outage: opts.Outage, InSync: opts.InSync,
		ServeStale: opts.ServeStale, Now: opts.Now,
	})
	if err != nil {
		return nil, err
	}
	return m, nil
}

// Tenant returns a manager for another tenant. Both managers share their memory and background tasks, and closing m closes both.
// name is the storage space of the tenant. If maxBytes is zero, the size limit of m applies.
func (m *Manager) Tenant(name string, maxBytes int) *Manager {
	other := *m
	other.opts.Tenant, other.opts.MaxBytes = name, cmp.Or(maxBytes, m.opts.MaxBytes)
	return &other
}

// SetShare reserves memory for the copies of this tenant; see near.Cache.SetShare.
func (m *Manager) SetShare(maxBytes uint64) error { return m.near.SetShare(m.opts.Tenant, maxBytes) }

// Close stops the reads and background tasks of the managers of all tenants.
func (m *Manager) Close() {
	m.deadlines.Close()
	m.tasks.Close()
	m.near.Close()
}

// Operation returns an operation of this tenant. All parts of the key together identify it. See [once.New] for answer.
func (m *Manager) Operation(answer func(result any) *proto.Operation, key ...string) *once.Operation {
	return once.New(m.opts.Store, proto.OperationKey(m.opts.Tenant, key...), answer)
}

// MaxBytes returns the size limit of one body.
func (m *Manager) MaxBytes() int { return m.opts.MaxBytes }

// Stats returns the counts of the near cache.
func (m *Manager) Stats() near.Stats { return m.near.Stats() }

// Apply processes a change that another node has reported, for any tenant. It ignores items that are not about documents.
func (m *Manager) Apply(item proto.Notification) {
	if event, ok := item.(proto.Event); ok {
		item = event.Invalidate()
	}
	news, ok := item.(proto.Invalidate)
	if ok && news.Key.Kind == proto.KindDocument {
		m.opts.Clock.Observe(news.Version)
		m.near.Apply(news)
	}
}

// Fence makes this node compare each copy with the store before it uses the copy again.
func (m *Manager) Fence() { m.near.Fence() }

// Reset drops all cached documents, and with them the read leases of this node.
func (m *Manager) Reset() { m.near.Reset() }

func (m *Manager) key(id string) proto.Key {
	return proto.NewKey(m.opts.Tenant, proto.KindDocument, id)
}

func (m *Manager) decode(key proto.Key, value []byte) (*revision, error) {
	record, err := proto.DecodeDocument(value)
	if errors.Is(err, proto.ErrCorrupt) {
		damage.Report(m.opts.Store, key, value, err)
		return &revision{record: &proto.Document{}, size: len(value), damaged: fmt.Errorf("%w: %w", ErrCorrupt, err)}, nil
	}
	if err != nil {
		return nil, err
	}
	m.opts.Clock.Observe(record.Version)
	return &revision{record: record, size: len(value)}, nil
}
