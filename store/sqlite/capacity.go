package sqlite

import (
	"context"
	"os"

	"klatch/internal/sys/disk"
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
