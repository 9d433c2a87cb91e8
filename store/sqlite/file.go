package sqlite

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"klatch/internal/platform"
)

const (
	dirMode  = 0o700
	fileMode = 0o600 // sessions are secrets
)

// createFile creates the file and its directory if they do not exist. It returns the path of the real file, without symbolic
// links.
func createFile(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", noAccess(err)
	}
	dir := filepath.Dir(path)
	if err := makeDir(dir); err != nil {
		return "", noAccess(err)
	}
	err = createEmpty(path)
	if err == nil {
		err = errors.Join(syncDir(dir), syncDir(filepath.Dir(dir)))
	} else if errors.Is(err, fs.ErrExist) {
		err = checkExisting(path)
	}
	if errors.Is(err, errIncomplete) {
		return "", err
	}
	if err != nil {
		return "", noAccess(err)
	}
	// If the path is a symbolic link, SQLite creates its log next to the real file.
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return "", noAccess(err)
	}
	return path, nil
}

// checkExisting returns an error if this process cannot write to the file, or if the file is incomplete. An operator may be copying
// a file to this path. SQLite would open a part of it, and damage it by the first write.
func checkExisting(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	if log, err := os.Stat(path + "-wal"); err == nil && log.Size() > 0 {
		return nil // the missing pages are in the log
	}
	// The header of SQLite's format has the size of a page at offset 16, with 1 for 64 KiB, and the number of pages at offset 28.
	var header [32]byte
	if _, err := file.ReadAt(header[:], 0); err != nil {
		return nil // SQLite decides about files that are as short as this
	}
	pageSize, pages := int64(binary.BigEndian.Uint16(header[16:])), int64(binary.BigEndian.Uint32(header[28:]))
	if pageSize == 1 {
		pageSize = 1 << 16
	}
	info, err := file.Stat()
	if err == nil && string(header[:15]) == "SQLite format 3" && info.Size() < pageSize*pages {
		err = fmt.Errorf("%w, with %d of %d bytes: wait if it is being copied, or copy it again", errIncomplete, info.Size(), pageSize*pages)
	}
	return err
}

// createEmpty creates an empty file, or returns fs.ErrExist.
//
// If only the database file was removed, its log and index are still there, and other processes may still use them. SQLite would
// use them for the new file too, and damage it. So createEmpty first sets them aside. The lock makes sure that no other process
// has created a new file with a new log in the meantime.
func createEmpty(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return fs.ErrExist
	}
	if lock, err := platform.LockDir(filepath.Dir(path)); err == nil {
		defer lock.Close()
	} else if !errors.Is(err, fs.ErrPermission) { // the directory may be writable but not readable
		return err
	}
	if _, err := os.Lstat(path); err == nil {
		return fs.ErrExist
	}
	for _, suffix := range []string{"-wal", "-shm"} {
		// The removed file may only have been moved. Then it needs the changes in its log.
		if err := os.Rename(path+suffix, path+".old"+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	return file.Close()
}

// makeDir creates a directory if it does not exist. A new directory gets a .gitignore, because sessions are secrets.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(dir, dirMode); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("*\n"), fileMode)
}

// identity identifies the file that was opened. If another file later has the same path, check notices this.
type identity struct {
	path string
	info fs.FileInfo
}

func identify(path string) (identity, error) {
	info, err := os.Stat(path)
	if err != nil {
		return identity{}, noAccess(err)
	}
	return identity{path: path, info: info}, nil
}

// check returns an error if the file was removed, replaced or emptied. Other processes do not see writes to a removed file, and these
// writes are lost when the last process closes it. With an emptied file, SQLite would delete the log at its path, even if this is
// the log of a new file by then.
func (i identity) check() error {
	if info, err := os.Stat(i.path); err == nil && os.SameFile(info, i.info) {
		if info.Size() == 0 {
			return fmt.Errorf("%w: %s", errEmptied, i.path)
		}
		return nil
	}
	return fmt.Errorf("%w: %s was removed or replaced while it was open: put it back, or start one node again to begin an empty store", ErrNoAccess, i.path)
}

// protect gives the write-ahead log and its index file the same permissions as the database file. SQLite creates both
// with permissions that depend on the umask of the process. Both exist from the first transaction until the last connection
// closes.
func protect(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return noAccess(err)
	}
	for _, suffix := range []string{"-wal", "-shm"} {
		err := os.Chmod(path+suffix, info.Mode().Perm())
		ofOtherUser := errors.Is(err, fs.ErrPermission) // the file belongs to another user, whose process has set the permissions
		if err != nil && !ofOtherUser {
			return noAccess(err)
		}
	}
	return nil
}

// syncDir makes sure that new files in dir survive a power failure. If the process must not read dir, syncDir does nothing. Then
// only the journal of the file system protects the new files.
func syncDir(dir string) error {
	if err := platform.SyncDir(dir); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

func noAccess(err error) error {
	return fmt.Errorf("%w: %w: choose another path or change its permissions", ErrNoAccess, err)
}
