//go:build unix

package disk

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// SpaceAt returns the space of the disk that holds the file or directory at path. The path must exist.
func SpaceAt(path string) (Space, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return Space{}, fmt.Errorf("free space at %s: %w", path, err)
	}
	return Space{Free: int64(s.Bavail) * int64(s.Bsize), Total: int64(s.Blocks) * int64(s.Bsize)}, nil
}
