package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"klatch/internal/platform"
)

const (
	// incompleteSuffix ends the name of a backup that lacks corrupt records of its store.
	incompleteSuffix = ".incomplete"
	// temporarySuffix ends the name of a backup that is still being written.
	temporarySuffix = ".tmp"
)

// Save atomically creates or replaces a backup file that only its owner can read. The file gets its name after write
// has filled it, and it has been synced and verified. If the store was corrupt, the name is path + ".incomplete",
// because an older backup may have the records that are missing now. Save returns the name.
func Save(path string, write func(io.Writer) error) (saved string, summary Summary, err error) {
	file, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*"+temporarySuffix)
	if err != nil {
		return "", summary, err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	if err := write(file); err != nil {
		return "", summary, err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return "", summary, err
	}
	if summary, err = Check(file); err != nil {
		return "", summary, err
	}
	if summary.Damage != "" {
		path += incompleteSuffix
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return "", summary, err
	}
	if err := os.Rename(file.Name(), path); err != nil {
		return "", summary, err
	}
	return path, summary, platform.SyncDir(filepath.Dir(path))
}

// TimeFormat is the layout of the UTC time in the names of backup files. Such names sort by age.
const TimeFormat = "20060102T150405Z"
