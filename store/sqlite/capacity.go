package sqlite

import (
	"context"
	"os"

	"github.com/ncruces/go-sqlite3"

	"klatch/internal/platform/disk"
)

// Capacity implements store.Bounded. It returns the file size plus the free disk space.
func (s *Store) Capacity(context.Context) (int64, error) {
	file, err := os.Stat(s.path)
	if err != nil {
		return 0, unavailable(err)
	}
	space, err := disk.SpaceAt(s.path)
	if err != nil {
		return 0, unavailable(err)
	}
	return file.Size() + space.Free, nil
}

// minCapacity keeps a small store from counting as full when other files have filled its disk. Its writes then fail
// with an error that names the disk.
const minCapacity = 16 << 20

// Fullness implements store.Gauged. It returns the pages in use as a share of the capacity.
func (s *Store) Fullness(ctx context.Context) (float64, error) {
	capacity, err := s.Capacity(ctx)
	if err != nil {
		return 0, err
	}
	const sql = "SELECT (page_count - freelist_count) * page_size " +
		"FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
	var used int64
	err = s.query(ctx, sql, func(row *sqlite3.Stmt) { used = row.ColumnInt64(0) })
	return float64(used) / float64(max(capacity, minCapacity)), err
}
