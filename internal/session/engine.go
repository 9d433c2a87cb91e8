package session

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/task"
	"klatch/proto"
)

// Options configure a [Manager]. Records is required, and must have Node and Writer set.
type Options struct {
	Records *record.Engine

	Settings // the settings of the default tenant

	// Serving reports whether a node takes requests. If it returns false, another node may take over the sessions of that node.
	// By default, all nodes take requests.
	Serving func(node string) bool
	// Gone reports whether a node has certainly stopped or left. The leases of such a node are free at once. By default no node
	// counts as gone, and its leases end by their time to live.
	Gone func(proto.Sender) bool

	Rand io.Reader // makes the secrets. Default crypto/rand
}

// shared is the part that the managers of all tenants on one node share. The key of each record names its tenant.
type shared struct {
	opts   Options
	others sync.Map // the managers that Tenant has made, by tenant

	records *record.Engine
	table   *record.Table[*revision]
	users   *record.Table[*userRecord]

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
	if opts.Records == nil || opts.Records.Node == "" || opts.Records.Writer == 0 {
		return nil, fmt.Errorf("%w: Records, with Node and Writer, is required", ErrInvalid)
	}
	if opts.Serving == nil {
		opts.Serving = func(string) bool { return true }
	}
	if opts.Gone == nil {
		opts.Gone = func(proto.Sender) bool { return false }
	}
	if opts.Rand == nil {
		opts.Rand = rand.Reader
	}
	m := &Manager{&shared{
		opts: opts, records: opts.Records, working: make(chan struct{}, maxWorking), writeBehind: newWriteBehind(),
		locks: lockTable{queues: newLockQueues()},
	}, proto.DefaultTenant, opts.Settings.withDefaults()}
	m.table = record.NewTable(m.records, record.Kind[*revision]{
		ID: proto.KindSession, Decode: decode, Corrupt: m.corruptSession, OnNotification: m.onNotification,
	})
	m.users = record.NewTable(m.records, record.Kind[*userRecord]{
		ID: proto.KindUser, Decode: decodeUser, Corrupt: m.corruptUser,
	})
	return m, nil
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
	return errors.Join(err, m.flush())
}

// MaxBytes returns the size limit of one stored session.
func (m *Manager) MaxBytes() int { return m.settings.MaxBytes }

// LeaseWait returns how long a request waits for a lease by default.
func (m *Manager) LeaseWait() time.Duration { return m.settings.LeaseWait }

// onNotification updates the expiry timers and lock queues after a peer's notification about a session of any tenant.
func (m *Manager) onNotification(from proto.Sender, notification proto.Notification) {
	switch n := notification.(type) {
	case proto.Invalidate:
		m.deadlines.Yield(n.Key)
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
		if entry, ok := m.table.Peek(n.Key); ok {
			entry.Value.recorded.Store(true)
		}
	case proto.LeaseFreed:
		if !m.locks.queues.wake(n.Key) && n.Heir == m.records.Writer {
			m.of(n.Key).Locker().handOff(n.Key, proto.Sender{}) // no request waits here any more
		}
	case proto.Waiting:
		if n.Holder == m.records.Node {
			m.of(n.Key).Locker().handOff(n.Key, from)
		}
	}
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

// Forget releases the manager of a removed tenant. Requests that still use it can continue.
func (m *Manager) Forget() { m.others.Delete(m.tenant) }
