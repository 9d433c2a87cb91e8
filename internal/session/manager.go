package session

import (
	"fmt"

	"klatch/proto"
)

// Manager keeps the sessions of one tenant on one node. It is safe for concurrent use.
type Manager struct {
	// A node may have many thousand managers, one for each tenant. The struct is small, so that more managers fit into the
	// processor's cache. All data that the tenants share is behind one pointer.
	*shared
	tenant   string
	settings Settings
}

// of returns the manager of the tenant in key. If this node does not know the tenant, the manager has the settings of m.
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
