package sqlite

import (
	"context"
	"fmt"
	"strconv"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

var _ store.Counter = (*Store)(nil)

// Count implements store.Counter. It reads only the index of the keys.
func (s *Store) Count(ctx context.Context, prefix proto.Key) (count int, err error) {
	from, to := driver.Range(prefix)
	err = s.read(ctx, func(r *reader) error {
		found, err := texts(r.conn, "SELECT count(*) FROM records WHERE key >= ?1 AND key < ?2", from, to)
		if err == nil {
			count, err = strconv.Atoi(found[0])
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("count %s: %w", prefix, err)
	}
	return count, nil
}
