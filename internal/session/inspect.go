package session

import (
	"context"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// List calls visit for every live session in unspecified order, stopping at the first error, which it returns. It scans
// the whole store and skips corrupt records. It returns errors.ErrUnsupported if the store does not support listing.
func (m *Manager) List(ctx context.Context, visit func(*Session) error) error {
	return store.List(ctx, m.records.Store, m.key(""), func(key proto.Key, rec store.Record) error {
		found, err := m.table.Decode(key, rec.Value)
		if err != nil || found.Successor != nil || found.Expired(m.records.Now()) {
			return nil
		}
		if revoked, err := m.Users().revoked(ctx, found, record.Want{Level: Latest}); err != nil || revoked {
			return err
		}
		return visit(view(key.ID, &storedRevision{Value: found, CAS: rec.CAS}))
	})
}
