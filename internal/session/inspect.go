package session

import (
	"context"
	"errors"

	"klatch/internal/record/near"
	"klatch/proto"
	"klatch/store"
)

// Sample returns the keys of up to n random sessions in memory.
func (m *Manager) Sample(n int) []proto.Key { return m.near.Sample(n) }

// Served returns the version that a read would get from memory now. It returns false if the read would ask the store.
func (m *Manager) Served(key proto.Key) (content proto.Version, ok bool) { return m.near.Served(key) }

// List calls visit for every live session, in any order. If visit returns an error, List stops and returns this error. List reads
// the whole store and skips damaged records. It fails with errors.ErrUnsupported if the store cannot list its records.
func (m *Manager) List(ctx context.Context, visit func(*Session) error) error {
	return store.List(ctx, m.opts.Store, m.key(""), func(key proto.Key, record store.Record) error {
		found, err := m.decode(key, record.Value)
		if err != nil || found.record.Successor != nil || found.Expired(m.opts.Now()) {
			return nil
		}
		if revoked, err := m.Users().revoked(ctx, found, m.latest()); err != nil || revoked {
			return err
		}
		return visit(view(key.ID, &near.Copy[*revision]{Value: found, CAS: record.CAS}))
	})
}

// Stored returns the version of a session in the store, and false if there is none. It does not use the copies in memory.
func (m *Manager) Stored(ctx context.Context, key proto.Key) (content proto.Version, ok bool, err error) {
	record, err := m.opts.Store.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	decoded, err := m.decode(key, record.Value)
	if err != nil {
		return 0, false, err
	}
	_, content = decoded.Stamps()
	return content, true, nil
}
