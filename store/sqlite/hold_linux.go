package sqlite

import (
	"os"

	"golang.org/x/sys/unix"
)

// holdOffset is the byte that a Store locks in each of its files. SQLite's own locks are below 2 GiB.
const holdOffset = 1 << 40

// hold signals to other Stores that this one may write to the file, until release is called or the file is closed.
func hold(file *os.File) { setHold(file, unix.F_RDLCK) }

func release(file *os.File) { setHold(file, unix.F_UNLCK) }

func setHold(file *os.File, kind int16) {
	// A file system without these locks fails for all processes alike, and SQLite cannot use it either.
	_ = unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: holdOffset, Len: 1})
}

// isHeld reports whether a Store holds the file at path.
func isHeld(path string) bool { return isLocked(path, holdOffset, 1) }

// mayBeOpen reports whether any program may have an SQLite connection that uses the file at path.
func mayBeOpen(path string) bool { return isLocked(path, 0, holdOffset) }

func isLocked(path string, start, length int64) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: start, Len: length}
	return unix.FcntlFlock(file.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}
