package sessiondb

import (
	"context"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record/pager"
)

// clearPage is the most sessions that one call of [Manager.Clear] ends.
const clearPage = 4 * sweepWorkers

// Clear ends one page of the sessions that the manager's application sees, and returns the cursor of the next page, or
// "" after the last. The first cursor is "". Unlike with [Manager.LogoutAll], a session that begins or is rotated
// meanwhile may remain. The errors are those of [Manager.Browse] and [Manager.Delete].
func (m *Manager) Clear(ctx context.Context, cursor string) (next string, err error) {
	page, err := m.Browse(ctx, Filter{}, pager.Paging{Cursor: cursor, Limit: clearPage})
	if err != nil {
		return "", err
	}
	var deletes errgroup.Group
	deletes.SetLimit(sweepWorkers)
	for _, s := range page.Items {
		deletes.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			_, err := m.Delete(ctx, s.ID)
			return err
		})
	}
	return page.Next, deletes.Wait()
}
