package sessiondb

import (
	"fmt"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/inflight"
	"klatch/internal/sessiondb/listeners"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/reports"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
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

	Reports reports.Options

	// Turns says how to reach the owners of turns. Default: this node owns all.
	Turns actions.Options

	NewSecret func() Secret // default: 160 bits from crypto/rand
}

// Manager loads, saves and deletes the sessions of one tenant on one node. It is safe for concurrent use.
type Manager struct {
	table.Scope
	Reports *reports.Tenant

	// A node may have thousands of managers, one per tenant. Keeping the shared state behind one pointer lets more of
	// them fit in the CPU cache.
	*shared
}

// shared is the state common to all tenants' managers on a node.
type shared struct {
	Turns    *actions.Turns
	InFlight *inflight.Keeper

	opts  Options
	locks *locks.Table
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
	if opts.NewSecret == nil {
		opts.NewSecret = newSecret
	}
	opts.Turns.Node = opts.Records.Node
	node := &shared{Turns: actions.NewTurns(opts.Turns), opts: opts, locks: locks.NewTable(opts.Gone)}
	sessions := table.New(opts.Records, opts.Settings.withDefaults(), node.locks, opts.Writable)
	node.InFlight = inflight.NewKeeper(sessions)
	opts.Records.Quotas.SetTrimmer(listeners.Trimmer(sessions))
	log := reports.NewLog(opts.Reports, opts.Records.Now)
	return &Manager{sessions.Scope(proto.DefaultTenant), log.Of(proto.DefaultTenant), node}, nil
}

// Close writes the pending access times, and shuts down the managers of all tenants. The error reports how many
// sessions may expire early because their access time could not be written.
func (m *Manager) Close() error {
	m.Turns.Close()
	m.locks.Close()
	m.InFlight.Close()
	return m.Sessions.Close()
}

// ForTenant returns a manager for another tenant; call it again to change the tenant's settings. The manager shares its
// cache and background tasks with m and is closed with it. It takes a few hundred bytes, so a node can host many
// thousands of tenants.
//
// name is the tenant's key prefix in the store. Never reuse the name of a removed tenant: the new tenant would see the
// old records.
func (m *Manager) ForTenant(name string, settings Settings) *Manager {
	m.Sessions.SetTenant(name, settings.withDefaults())
	return &Manager{m.Sessions.Scope(name), m.Reports.Of(name), m.shared}
}

// Unregister unregisters the manager of a removed tenant, and stops its timers. In-flight requests can keep using it.
func (m *Manager) Unregister() {
	m.Reports.Remove()
	m.Sessions.RemoveTenant(m.Tenant)
}

// Now returns the node's time.
func (m *Manager) Now() time.Time { return m.Records.Now() }

// For returns a manager that acts for an application. It is cheap enough to call for each request.
func (m *Manager) For(a rules.Application) *Manager {
	if a == m.Application {
		return m
	}
	other := *m
	other.Application = a
	return &other
}
