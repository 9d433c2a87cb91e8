package platform

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/windows"
)

// The error numbers that the system returns, for use with errors.Is. Windows never returns syscall.EADDRINUSE and the
// like.
const (
	ErrAddrInUse   = windows.WSAEADDRINUSE
	ErrConnRefused = windows.WSAECONNREFUSED
	ErrDiskFull    = windows.ERROR_DISK_FULL
)

// TryLock takes an exclusive lock on a file, or returns ErrLocked. Closing the file releases the lock.
func TryLock(file *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	// Lock the first byte, which need not exist.
	err := windows.LockFileEx(windows.Handle(file.Fd()), flags, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return os.NewSyscallError("LockFileEx", err)
}

// openDirLock opens the file that TryLockDir locks. Windows cannot lock a directory, so it creates a file in it.
func openDirLock(dir string) (*os.File, error) {
	return os.OpenFile(filepath.Join(dir, ".klatch-lock"), os.O_RDWR|os.O_CREATE, 0o600)
}

// SyncDir does nothing. Syncing a directory opened for reading fails on Windows, and NTFS journals directory entries.
// SQLite and PostgreSQL skip this step too.
func SyncDir(string) error { return nil }

// FileID identifies a file on this machine. A renamed file keeps its ID; a copy has a different one.
func FileID(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	var info windows.ByHandleFileInformation
	if err := windows.GetFileInformationByHandle(windows.Handle(file.Fd()), &info); err != nil {
		return "", &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return fmt.Sprintf("%d/%d", info.VolumeSerialNumber, uint64(info.FileIndexHigh)<<32|uint64(info.FileIndexLow)), nil
}

// CPUTime returns the user and system CPU time of this process.
func CPUTime() time.Duration {
	var created, exited, kernel, user windows.Filetime
	_ = windows.GetProcessTimes(windows.CurrentProcess(), &created, &exited, &kernel, &user) // cannot fail
	return duration(kernel) + duration(user)
}

// duration converts a Filetime that holds an amount of time. Filetime.Nanoseconds would take it for a date.
func duration(t windows.Filetime) time.Duration {
	return time.Duration(int64(t.HighDateTime)<<32|int64(t.LowDateTime)) * 100 * time.Nanosecond
}

// DescriptorLimit returns errors.ErrUnsupported: Windows has no configurable limit on open handles.
func DescriptorLimit() (int, error) { return 0, errors.ErrUnsupported }

// Owner returns the ID of the user who owns a file. known is false if the system has no such IDs.
func Owner(fs.FileInfo) (uid int, known bool) { return 0, false }

// Readable always returns false, because it is not implemented on Windows.
func Readable([]uintptr) bool { return false }
