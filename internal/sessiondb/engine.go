package sessiondb

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/internal/record"
	"klatch/proto"
)

// Options configure a [Manager]. Records is required, and must have Node and Writer set.
type Options struct {
	Records *record.Engine

	Settings // the settings of the default tenant

	// Serving reports whether a node is accepting requests. If it is not, another node may adopt its sessions. Default:
	// always true.
	Serving func(node string) bool
	// Gone reports whether a node is known to have exited or left, in which case its leases can be taken over
	// immediately. Default: always false, so leases expire only by TTL.
	Gone func(proto.Sender) bool

	NewSecret func() Secret // default: 160 bits from crypto/rand
}

// shared is the state common to all tenants' managers on a node. Record keys include the tenant.
type shared struct {
	opts   Options
	others sync.Map // managers created by Tenant, by tenant name

	records *record.Engine
	table   *record.Table[*revision]
	users   *record.Table[*userRecord]

	working chan struct{} // semaphore for background tasks
	tasks   task.Group

	pendingTouches pendingTouches
	inFlight       inFlight
	watches        watches
	locks          lockTable
	deadlines      clock.Deadlines[proto.Key] // expiry timers for the sessions written by this node
	created        atomic.Uint64
	corrupt        atomic.Uint64 // reads of undecodable records
}

// New returns a node's Manager, or ErrInvalid if a required option is missing. The caller must close it.
func New(opts Options) (*Manager, error) {
	if opts.Records == nil || opts.Records.Node == "" || opts.Records.Writer == 0 {
		return nil, fmt.Errorf("%w: Records, with Node and Writer, is required", ErrInvalid)
	}
	if opts.Serving == nil {
		opts.Serving = func(string) bool { return true }
	}
	if opts.Gone == nil {
		opts.Gone = func(proto.Sender) bool { return false }
	}
	if opts.NewSecret == nil {
		opts.NewSecret = newSecret
	}
	m := &Manager{&shared{
		opts: opts, records: opts.Records, working: make(chan struct{}, maxWorking),
		locks: lockTable{queues: newLockQueues()}, watches: newWatches(),
	}, proto.DefaultTenant, opts.Settings.withDefaults()}
	m.deadlines.Limit = m.records.MaxTimers
	m.table = record.NewTable(m.records, record.Kind[*revision]{
		ID: proto.KindSession, Decode: decode, Corrupt: m.corruptSession, OnNotification: m.onNotification,
		Weigh:      (*revision).weight,
		Replicable: func(key proto.Key, r *revision) bool { return !r.isTombstone() && m.replicates(key) },
	})
	m.users = record.NewTable(m.records, record.Kind[*userRecord]{
		ID: proto.KindUser, Decode: decodeUser, Corrupt: m.corruptUser, OnNotification: m.watches.onUserNotification,
		Replicable: func(key proto.Key, _ *userRecord) bool { return m.replicates(key) },
	})
	return m, nil
}

// replicates reports whether the records of key's tenant are of use to peers. With sticky routing, they are only after
// a failover.
func (m *Manager) replicates(key proto.Key) bool {
	return m.records.ReplicateAlways || !m.of(key).settings.Sticky
}

// Close flushes pending access times, and shuts down the managers of all tenants. The error reports how many sessions
// may expire early because their access time could not be written.
func (m *Manager) Close() error {
	m.StopWatches()
	m.deadlines.Close()
	m.tasks.Close()
	return m.flush()
}

// MaxBytes returns the size limit of one stored session.
func (m *Manager) MaxBytes() int { return m.settings.MaxBytes }

// LeaseWait returns the default timeout for acquiring a lease.
func (m *Manager) LeaseWait() time.Duration { return m.settings.LeaseWait }

// onNotification updates the expiry timers, lock queues and watches after a peer's notification about a session of any
// tenant.
func (m *Manager) onNotification(from proto.Sender, notification proto.Notification) {
	switch n := notification.(type) {
	case proto.Invalidate:
		m.deadlines.Yield(n.Key)
		m.watches.wake(n.Key)
		if n.Dead {
			m.locks.queues.wake(n.Key)
		}
	case proto.Event:
		m.onNotification(from, n.Invalidate())
		if n.Cause == proto.Rotated { // waiters continue under the new ID
			m.locks.queues.wake(n.Key)
		}
	case proto.Touched:
		m.deadlines.Yield(n.Key)
		if entry, ok := m.table.Inspect(n.Key); ok && entry.Value.Version < n.Version {
			entry.Value.recorded.Store(true)
		}
	case proto.LeaseFreed:
		if !m.locks.queues.wake(n.Key) && n.NextHolder == m.records.Writer {
			m.of(n.Key).Locker().handOff(n.Key, proto.Sender{}) // no local waiter is left
		}
	case proto.Waiting:
		if n.Holder == m.records.Node {
			m.of(n.Key).Locker().handOff(n.Key, from)
		}
	}
}

// Tenant returns a manager for another tenant; call it again to change the tenant's settings. The manager shares its
// cache and background tasks with m and is closed with it. It takes a few hundred bytes, so a node can host many
// thousands of tenants.
//
// name is the tenant's key prefix in the store. Never reuse the name of a removed tenant: the new tenant would see the
// old records.
func (m *Manager) Tenant(name string, settings Settings) *Manager {
	other := &Manager{m.shared, name, settings.withDefaults()}
	m.others.Store(name, other)
	return other
}

// Unregister unregisters the manager of a removed tenant. In-flight requests can keep using it.
func (m *Manager) Unregister() { m.others.Delete(m.tenant) }
