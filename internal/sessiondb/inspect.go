package sessiondb

import (
	"context"

	"klatch/internal/record"
	"klatch/internal/record/pager"
)

// List calls visit for every live session in unspecified order, stopping at the first error, which it returns. It scans
// the whole store and skips corrupt records. It returns errors.ErrUnsupported if the store does not support listing.
func (m *Manager) List(ctx context.Context, visit func(*Session) error) error {
	notRotated := func(found pager.Listed[*revision]) (*storedRevision, bool) {
		return &storedRevision{Value: found.Value, CAS: found.CAS}, found.Value.End == nil
	}
	for paging := (pager.Paging{Limit: pager.MaxLimit}); ; {
		page, err := pager.List(ctx, m.table, m.key(""), paging, notRotated)
		if err != nil {
			return err
		}
		for _, found := range page.Items {
			revoked, err := m.Users().revoked(ctx, found.Value, record.Want{Level: Latest})
			if err == nil && !revoked {
				err = visit(view(found))
			}
			if err != nil {
				return err
			}
		}
		if page.Next == "" {
			return nil
		}
		paging.Cursor = page.Next
	}
}
