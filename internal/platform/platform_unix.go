//go:build unix

package platform

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The error numbers that the system returns, for use with errors.Is.
const (
	ErrAddrInUse   = syscall.EADDRINUSE
	ErrConnRefused = syscall.ECONNREFUSED
	ErrDiskFull    = syscall.ENOSPC
)

// TryLock takes an exclusive lock on a file, or returns ErrLocked. Closing the file releases the lock.
func TryLock(file *os.File) error {
	err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return os.NewSyscallError("flock", err)
}

// openDirLock opens the file that TryLockDir locks.
func openDirLock(dir string) (*os.File, error) { return os.Open(dir) }

// SyncDir makes the entries of a directory durable, such as a file that was just created or renamed.
func SyncDir(dir string) error {
	file, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// FileID identifies a file on this machine. A renamed file keeps its ID; a copy has a different one.
func FileID(path string) (string, error) {
	var stat syscall.Stat_t
	if err := syscall.Stat(path, &stat); err != nil {
		return "", &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return fmt.Sprintf("%d/%d", stat.Dev, stat.Ino), nil
}

// CPUTime returns the user and system CPU time of this process.
func CPUTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // cannot fail with these arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// DescriptorLimit returns how many files and connections this process may have open. The Go runtime has already raised
// the soft limit to the hard limit.
func DescriptorLimit() (int, error) {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return int(min(uint64(limit.Cur), 1<<30)), err
}

// Owner returns the ID of the user who owns a file. known is false if the system has no such IDs.
func Owner(info fs.FileInfo) (uid int, known bool) {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid), true
	}
	return 0, false
}

// Readable reports whether a read from any of the sockets would return at once. It neither blocks nor consumes
// anything.
func Readable(sockets []uintptr) bool {
	polled := make([]unix.PollFd, 0, 64) // on the stack
	for _, socket := range sockets {
		polled = append(polled, unix.PollFd{Fd: int32(socket), Events: unix.POLLIN})
	}
	n, _ := unix.Poll(polled, 0)
	return n > 0
}
