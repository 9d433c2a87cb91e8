package sessiondb

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/telemetry/metrics"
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
	// Writable is [store.Writable] for the store's driver. Default: always nil.
	Writable func(proto.Key) error
	// OnNoUsers is called once per tenant, if this node has created many sessions and has seen none with a user. It
	// must not block. Default: nothing happens.
	OnNoUsers func(tenant string, sessions int)
	// OnConflict is called for each conflict of a request that this process serves. Clients of the HTTP API log their
	// own. It must not block. Default: nothing happens.
	OnConflict func(tenant, warning string)

	// Turns says how to reach the owners of turns. Default: this node owns all.
	Turns actions.Options

	NewSecret func() Secret // default: 160 bits from crypto/rand
}

// Manager manages one tenant's sessions on one node. It is safe for concurrent use.
type Manager struct {
	// A node may have thousands of managers, one per tenant. Keeping the shared state behind one pointer lets more of
	// them fit in the CPU cache.
	*shared
	tenant    string
	settings  rules.Settings
	userWatch *userWatch

	application rules.Application // see For
}

// shared is the state common to all tenants' managers on a node. Record keys include the tenant.
type shared struct {
	opts   Options
	others sync.Map // managers created by Tenant, by tenant name

	records   *record.Engine
	sessions  *sessionTable
	locks     *lockTable
	inFlight  inFlight
	created   atomic.Uint64
	evicted   atomic.Uint64
	conflicts *races.Log
	rivals    *races.Rivals

	turns       *actions.Turns
	waits       *races.WaitLog
	turnWaits   metrics.Histogram // that have ended with the turn
	futileWaits metrics.Histogram // the others
	unchecked   sync.Map          // the time of each tenant's last NoteUnchecked
}

// New returns a node's Manager, or ErrInvalid if a required option is missing. The caller must close it.
func New(opts Options) (*Manager, error) {
	if opts.Records == nil || opts.Records.Node == "" || opts.Records.Writer == 0 {
		return nil, fmt.Errorf("%w: Records, with Node and Writer, is required", rules.ErrInvalid)
	}
	if opts.Serving == nil {
		opts.Serving = func(string) bool { return true }
	}
	if opts.Gone == nil {
		opts.Gone = func(proto.Sender) bool { return false }
	}
	if opts.Writable == nil {
		opts.Writable = func(proto.Key) error { return nil }
	}
	if opts.OnNoUsers == nil {
		opts.OnNoUsers = func(string, int) {}
	}
	if opts.OnConflict == nil {
		opts.OnConflict = func(string, string) {}
	}
	if opts.NewSecret == nil {
		opts.NewSecret = newSecret
	}
	opts.Turns.Node = opts.Records.Node
	m := &Manager{&shared{
		opts: opts, records: opts.Records, locks: newLockTable(opts.Records, opts.Gone), conflicts: races.NewLog(),
		turns: actions.NewTurns(opts.Turns), waits: races.NewWaitLog(),
	}, proto.DefaultTenant, opts.Settings.withDefaults(), new(userWatch), rules.Application{}}
	m.rivals = races.NewRivals(m.conflicts)
	m.sessions = newSessionTable(m.records, tableOptions{
		locks: m.locks, writable: opts.Writable, replicates: m.replicates, notified: m.onNotification,
	})
	m.records.Quotas.SetTrimmer(m.trim)
	return m, nil
}

// Close writes the pending access times, and shuts down the managers of all tenants. The error reports how many
// sessions may expire early because their access time could not be written.
func (m *Manager) Close() error {
	m.turns.Close()
	m.locks.close()
	return m.sessions.close()
}

// Tenant returns a manager for another tenant; call it again to change the tenant's settings. The manager shares its
// cache and background tasks with m and is closed with it. It takes a few hundred bytes, so a node can host many
// thousands of tenants.
//
// name is the tenant's key prefix in the store. Never reuse the name of a removed tenant: the new tenant would see the
// old records.
func (m *Manager) Tenant(name string, settings Settings) *Manager {
	watch := m.of(proto.Key{Tenant: name}).userWatch
	other := &Manager{m.shared, name, settings.withDefaults(), watch, rules.Application{}}
	m.others.Store(name, other)
	return other
}

// Unregister unregisters the manager of a removed tenant, and stops its timers. In-flight requests can keep using it.
func (m *Manager) Unregister() {
	m.others.Delete(m.tenant)
	m.unchecked.Delete(m.tenant)
	m.conflicts.Forget(m.tenant)
	m.waits.Forget(m.tenant)
	m.sessions.deadlines.CancelFunc(func(key proto.Key) bool { return key.Tenant == m.tenant })
}

// Locker returns the locker for the tenant's sessions.
func (m *Manager) Locker() Locker {
	return Locker{m.locks, m.tenant, &m.settings, m.sessions, m.application}
}

// Users returns the tenant's user index.
func (m *Manager) Users() UserIndex {
	return UserIndex{m.tenant, m.sessions, m.sessions.users, m.application}
}

// Listeners returns the tenant's listeners.
func (m *Manager) Listeners() Listeners { return Listeners{m.tenant, m.settings.MaxBytes, m.sessions} }

// replicates reports whether to send replicas of the records of key's tenant. With sticky routing, peers would use them
// only after a failover, so none are sent by default.
func (m *Manager) replicates(key proto.Key) bool {
	return m.records.ReplicateAlways || !m.of(key).settings.Sticky
}

// onNotification passes a peer's notification about a lease to the locker of its tenant.
func (m *Manager) onNotification(from proto.Sender, notification proto.Notification) {
	switch n := notification.(type) {
	case proto.LeaseFreed:
		m.of(n.Key).Locker().onFreed(n)
	case proto.Waiting:
		m.of(n.Key).Locker().onWaiting(from, n)
	}
}

// of returns the manager for key's tenant. An unknown tenant gets the settings of m.
func (m *Manager) of(key proto.Key) *Manager {
	if known, ok := m.others.Load(key.Tenant); ok {
		return known.(*Manager)
	}
	if key.Tenant == m.tenant {
		return m
	}
	return &Manager{m.shared, key.Tenant, m.settings, new(userWatch), rules.Application{}}
}

func (m *Manager) key(id string) proto.Key { return rules.SessionKey(m.tenant, id) }

// TenantName returns the name of the manager's tenant.
func (m *Manager) TenantName() string { return proto.TenantName(m.tenant) }

// Settings returns the tenant's settings, with the defaults applied.
func (m *Manager) Settings() Settings { return Settings(m.settings) }

// Locking returns the tenant's default for requests.
func (m *Manager) Locking() rules.Locking { return m.settings.Locking }

// Now returns the node's time.
func (m *Manager) Now() time.Time { return m.records.Now() }

// MaxBytes returns the size limit of one stored session.
func (m *Manager) MaxBytes() int { return m.settings.MaxBytes }

// MaxChangeBytes returns the size limit of a request that changes a session.
func (m *Manager) MaxChangeBytes() int { return m.settings.MaxChangeBytes() }

// LeaseWait returns the default timeout for acquiring a lease.
func (m *Manager) LeaseWait() time.Duration { return m.settings.LeaseWait }

// Begin returns the present as a value for [LoadOptions.Began]. It comes from the hybrid clock, which orders it after
// the logins that this node has confirmed. If this node's clock is wrong, it comes from the cluster's.
func (m *Manager) Begin(now time.Time) proto.Version { return m.sessions.begin(now) }
