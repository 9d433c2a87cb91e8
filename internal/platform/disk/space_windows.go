package disk

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// SpaceAt returns the space of the disk that holds the file or directory at path. The path must exist.
func SpaceAt(path string) (Space, error) {
	info, err := os.Stat(path)
	if err != nil {
		return Space{}, fmt.Errorf("free space at %s: %w", path, err)
	}
	dir := path
	if !info.IsDir() {
		dir = filepath.Dir(path)
	}
	var free, total uint64
	name, err := windows.UTF16PtrFromString(dir + `\`) // a UNC path needs the trailing separator
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(name, &free, &total, nil)
	}
	if err != nil {
		return Space{}, fmt.Errorf("free space at %s: %w", path, err)
	}
	return Space{Free: int64(free), Total: int64(total)}, nil
}
