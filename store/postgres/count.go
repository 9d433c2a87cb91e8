package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

var _ store.Counter = (*Store)(nil)

// Count implements store.Counter. It skips expired records, because the sweeper may keep them for two hours.
func (s *Store) Count(ctx context.Context, prefix proto.Key) (count int, err error) {
	from, to := driver.Range(prefix)
	err = s.query(ctx, 0, func(rows pgx.Rows) error { return rows.Scan(&count) },
		`SELECT count(*) FROM klatch.records WHERE key >= $1 AND key < $2 AND `+live, []byte(from), []byte(to))
	return count, driver.Wrap(err, "count", prefix)
}
