package sqlite

import (
	"context"

	"github.com/ncruces/go-sqlite3"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

var _ store.Counter = (*Store)(nil)

// Count implements store.Counter. It reads only the index of the keys.
func (s *Store) Count(ctx context.Context, prefix proto.Key) (count int, err error) {
	from, to := driver.Range(prefix)
	err = s.query(ctx, "SELECT count(*) FROM records WHERE key >= ?1 AND key < ?2",
		func(row *sqlite3.Stmt) { count = row.ColumnInt(0) }, from, to)
	return count, driver.Wrap(err, "count", prefix)
}
