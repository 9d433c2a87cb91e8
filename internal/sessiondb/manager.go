package sessiondb

import (
	"fmt"
	"time"

	"klatch/proto"
)

// Manager manages one tenant's sessions on one node. It is safe for concurrent use.
type Manager struct {
	// A node may have thousands of managers, one per tenant. Keeping the shared state behind one pointer lets more of
	// them fit in the CPU cache.
	*shared
	tenant   string
	settings Settings
}

// of returns the manager for key's tenant. An unknown tenant gets the settings of m.
func (m *Manager) of(key proto.Key) *Manager {
	if known, ok := m.others.Load(key.Tenant); ok {
		return known.(*Manager)
	}
	if key.Tenant == m.tenant {
		return m
	}
	return &Manager{m.shared, key.Tenant, m.settings}
}

func (m *Manager) key(id string) proto.Key {
	return proto.Key{Tenant: m.tenant, Kind: proto.KindSession, ID: id}
}

func decode(key proto.Key, data []byte) (*revision, error) {
	s, err := proto.DecodeSession(data)
	if err != nil {
		return nil, err
	}
	return newRevision(key, s), nil
}

func (m *Manager) corruptSession(err error) (*revision, error) {
	m.corrupt.Add(1)
	return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
}

// TenantName returns the name of the manager's tenant.
func (m *Manager) TenantName() string { return proto.TenantName(m.tenant) }

// Settings returns the tenant's settings, with the defaults applied.
func (m *Manager) Settings() Settings { return m.settings }

// Locking returns the tenant's default for requests.
func (m *Manager) Locking() Locking { return m.settings.Locking }

// Now returns the node's time.
func (m *Manager) Now() time.Time { return m.records.Now() }
