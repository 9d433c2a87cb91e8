// Package platform wraps the system calls that differ between Unix and Windows: file locks, file identity, directory
// sync, process resources and error numbers.
package platform

import (
	"errors"
)

// ErrLocked is returned by [TryLock] if the file is already locked.
var ErrLocked = errors.New("file is locked")
