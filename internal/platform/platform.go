// Package platform is klatch's interface to the operating system: file locks, file identity, directory sync, process
// resources, error numbers and shell quoting. It hides the differences between the system calls of Unix and Windows.
package platform

import (
	"errors"
	"io/fs"
	"os"
)

// ErrLocked is returned by [TryLock] if the file is already locked.
var ErrLocked = errors.New("file is locked")

// TryLockDir takes an exclusive advisory lock on a directory, or returns ErrLocked. Closing the returned file releases
// the lock.
func TryLockDir(dir string) (*os.File, error) {
	file, err := openDirLock(dir)
	if err != nil {
		return nil, err
	}
	if err := TryLock(file); err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: dir, Err: err}, file.Close())
	}
	return file, nil
}
