package session

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/record/near"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/task"
	"klatch/proto"
	"klatch/store"
)

// Options configure a [Manager]. Store, News, Node and Writer are required.
type Options struct {
	Store  store.Store
	News   near.Publisher // sends news of changes to the other nodes
	Node   string         // the name of this node
	Writer uint64         // a number that is new at each start of the node

	Settings // the settings of the default tenant

	// Serving reports whether a node takes requests. If it returns false, another node may take over the sessions of that node.
	// By default, all nodes take requests.
	Serving func(node string) bool
	// Gone reports whether a node has certainly stopped or left. The leases of such a node are free at once. By default no node
	// counts as gone, and its leases end by their time to live.
	Gone func(proto.Sender) bool

	NearBytes  uint64        // memory for cached sessions, in bytes. Default 256 MiB
	MaxAge     time.Duration // this and the next three fields are as in near.Options
	Outage     time.Duration
	InSync     func(now time.Time) bool
	ServeStale func() bool

	Clock *proto.Clock     // makes the versions of all records of the node. Default: a new clock over Now
	Now   func() time.Time // default time.Now
	Rand  io.Reader        // makes the secrets. Default crypto/rand
}

// shared is the part that the managers of all tenants on one node share. The key of each record names its tenant.
type shared struct {
	opts   Options
	others sync.Map // the managers that Tenant has made, by tenant

	near  *near.Cache[*revision]
	users *near.Cache[*userRecord]

	working chan struct{} // limits how many background tasks run
	tasks   task.Group    // the background tasks

	writeBehind    writeBehind
	pendingTouches pendingTouches
	inFlight       inFlight
	locks          lockTable
	deadlines      clock.Deadlines[proto.Key] // expiry times of the sessions that this node has written
	created        atomic.Uint64
	corrupt        atomic.Uint64 // reads of records that cannot be decoded
}

// New returns the Manager of one node. The caller must close it. New fails with ErrInvalid if a required option is missing.
func New(opts Options) (*Manager, error) {
	if opts.Store == nil || opts.News == nil || opts.Node == "" || opts.Writer == 0 {
		return nil, fmt.Errorf("%w: Store, News, Node and Writer are required", ErrInvalid)
	}
	if opts.Serving == nil {
		opts.Serving = func(string) bool { return true }
	}
	if opts.Gone == nil {
		opts.Gone = func(proto.Sender) bool { return false }
	}
	opts.NearBytes = cmp.Or(opts.NearBytes, 256<<20)
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.Clock == nil {
		opts.Clock = proto.NewClock(opts.Now)
	}
	if opts.Rand == nil {
		opts.Rand = rand.Reader
	}
	m := &Manager{&shared{
		opts: opts, working: make(chan struct{}, maxWorking), writeBehind: newWriteBehind(),
		locks: lockTable{queues: newLockQueues()},
	}, proto.DefaultTenant, opts.Settings.withDefaults()}
	var err error
	ofUsers := opts.NearBytes / usersShare
	if m.near, err = newCache(&opts, opts.NearBytes-ofUsers, m.decode); err != nil {
		return nil, err
	}
	if m.users, err = newCache(&opts, ofUsers, m.decodeUser); err != nil {
		return nil, err
	}
	return m, nil
}

// usersShare sets the memory for copies of users, the records of users: one eighth of NearBytes.
const usersShare = 8

func newCache[V near.Value](opts *Options, maxBytes uint64, decode func(proto.Key, []byte) (V, error)) (*near.Cache[V], error) {
	return near.New(near.Options[V]{
		Store:      opts.Store,
		Decode:     decode,
		News:       opts.News,
		MaxBytes:   maxBytes,
		MaxAge:     opts.MaxAge,
		Outage:     opts.Outage,
		InSync:     opts.InSync,
		ServeStale: opts.ServeStale,
		Now:        opts.Now,
	})
}

// Close writes the changes and last accesses that the store does not have yet. Then it ends the managers of all tenants. The
// error says how many changes are lost. It also says how many sessions may expire early, because their last access could not be
// written.
func (m *Manager) Close() error {
	m.deadlines.Close()
	m.writeBehind.close()
	m.tasks.Close()
	var err error
	if _, lost := m.writeBehind.count(); lost > 0 {
		err = fmt.Errorf("acknowledged changes were lost %d times, because the store did not take them", lost)
	}
	err = errors.Join(err, m.flush())
	m.near.Close()
	m.users.Close()
	return err
}

// MaxBytes returns the size limit of one stored session.
func (m *Manager) MaxBytes() int { return m.settings.MaxBytes }

// LeaseWait returns how long a request waits for a lease by default.
func (m *Manager) LeaseWait() time.Duration { return m.settings.LeaseWait }

// Apply handles news from another node, for any tenant. It drops old copies and wakes requests that wait for a lease. If another
// node needs a lease and no request here does, Apply passes the lease on. It ignores news about other kinds of records.
func (m *Manager) Apply(from proto.Sender, item proto.Notification) {
	switch it := item.(type) {
	case proto.Invalidate:
		switch it.Key.Kind {
		case proto.KindSession:
			m.opts.Clock.Observe(it.Version)
			m.near.Apply(it)
			m.deadlines.Yield(it.Key)
			if it.Dead {
				m.locks.queues.wake(it.Key)
			}
		case proto.KindUser:
			m.users.Apply(it)
		}
	case proto.Event:
		m.Apply(from, it.Invalidate())
		if it.Cause == proto.Rotated { // requests that wait for the lease go on under the new id
			m.locks.queues.wake(it.Key)
		}
	case proto.Touched:
		m.deadlines.Yield(it.Key)
		if copy, ok := m.near.Peek(it.Key); ok {
			copy.Value.recorded.Store(true)
		}
	case proto.LeaseFreed:
		if it.Key.Kind != proto.KindSession {
			return
		}
		m.near.Apply(proto.Invalidate{Key: it.Key, Version: it.Version})
		if !m.locks.queues.wake(it.Key) && it.Heir == m.opts.Writer {
			m.of(it.Key).Locker().handOff(it.Key, proto.Sender{}) // no request waits here any more
		}
	case proto.Waiting:
		if it.Holder == m.opts.Node && it.Key.Kind == proto.KindSession {
			m.of(it.Key).Locker().handOff(it.Key, from)
		}
	}
}

// Fence marks all copies as possibly old. The node compares each copy with the store before its next use.
func (m *Manager) Fence() {
	m.near.Fence()
	m.users.Fence()
}

// Reset drops all cached sessions and users, and with them the locks that this node holds between requests.
func (m *Manager) Reset() {
	m.near.Reset()
	m.users.Reset()
}

// Tenant returns the manager of another tenant. To change the settings of a tenant, call Tenant again. The new manager shares
// memory and background tasks with m, and ends when m is closed. A manager takes a few hundred bytes, so a node can have many
// thousands.
//
// name is the prefix of the tenant's keys in the store. Never use the name of a removed tenant again: the new tenant would see
// the old records.
func (m *Manager) Tenant(name string, settings Settings) *Manager {
	other := &Manager{m.shared, name, settings.withDefaults()}
	m.others.Store(name, other)
	return other
}

// SetShare reserves memory for the copies of this tenant; see near.Cache.SetShare.
func (m *Manager) SetShare(maxBytes uint64) error {
	ofUsers := maxBytes / usersShare
	return errors.Join(m.near.SetShare(m.tenant, maxBytes-ofUsers), m.users.SetShare(m.tenant, ofUsers))
}

// Forget frees the memory of a tenant that was removed. Requests that still use its manager can go on.
func (m *Manager) Forget() error {
	m.others.Delete(m.tenant)
	return m.SetShare(0)
}
