// Package atomicfile creates and replaces files atomically and durably.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"klatch/internal/platform"
)

// PendingFile is a temporary file that is published atomically and durably under its final name. The final name must
// be in the same directory.
//
// It does the job of github.com/google/renameio, which neither supports Windows nor syncs the directory.
type PendingFile struct{ *os.File }

// CreatePending creates a file with mode 0600, like [os.CreateTemp]. The caller must call Cleanup.
func CreatePending(dir, pattern string) (PendingFile, error) {
	file, err := os.CreateTemp(dir, pattern)
	return PendingFile{file}, err
}

// Rename publishes the file at path, replacing any existing file.
func (f PendingFile) Rename(path string) error { return f.publish(os.Rename, path) }

// Link publishes the file at path. It fails with [fs.ErrExist] if path exists.
func (f PendingFile) Link(path string) error { return f.publish(os.Link, path) }

func (f PendingFile) publish(move func(from, to string) error, path string) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := move(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// Cleanup closes the file and removes its temporary name. A published file is not affected.
func (f PendingFile) Cleanup() {
	// Both calls fail harmlessly after Rename.
	_ = f.Close()
	_ = os.Remove(f.Name())
}

// WriteFile creates or replaces a file atomically and durably.
func WriteFile(path string, data []byte, mode fs.FileMode) error {
	return writeFile(path, data, mode, PendingFile.Rename)
}

// WriteNewFile is like [WriteFile], but fails with [fs.ErrExist] if path exists.
func WriteNewFile(path string, data []byte, mode fs.FileMode) error {
	return writeFile(path, data, mode, PendingFile.Link)
}

func writeFile(path string, data []byte, mode fs.FileMode, publish func(PendingFile, string) error) error {
	file, err := CreatePending(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	defer file.Cleanup()
	if _, err := file.Write(data); err != nil {
		return err
	}
	if mode != 0o600 { // some file systems do not support chmod
		if err := file.Chmod(mode); err != nil {
			return err
		}
	}
	return publish(file, path)
}

// SyncDir makes the entries of dir durable. It does nothing if dir is not readable, which leaves them to the file
// system's journal.
func SyncDir(dir string) error {
	if err := platform.SyncDir(dir); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}
