package archive

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"klatch/internal/platform/atomicfile"
)

const (
	// incompleteSuffix marks a backup that omits corrupt records.
	incompleteSuffix = ".incomplete"
	// temporarySuffix marks a backup that is still being written.
	temporarySuffix = ".tmp"
)

// Save atomically creates or replaces a backup file, readable only by its owner, and returns its name. The file is
// renamed into place once it has been written, synced and verified. If the store was corrupt, the name is path +
// ".incomplete", because an older backup at path may contain the missing records. Save refuses to replace a file that
// is not a backup.
func Save(path string, write func(io.Writer) error) (saved string, summary Summary, err error) {
	if isOtherFile(path) {
		return "", summary, fmt.Errorf("%s exists and is not a backup, so it is not replaced: choose another name",
			path)
	}
	file, err := atomicfile.CreatePending(filepath.Dir(path), filepath.Base(path)+".*"+temporarySuffix)
	if err != nil {
		return "", summary, err
	}
	defer file.Cleanup()
	if err := write(file); err != nil {
		return "", summary, err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return "", summary, err
	}
	if summary, err = Check(file); err != nil {
		return "", summary, err
	}
	if summary.Corruption != "" {
		path += incompleteSuffix
	}
	if err := file.Rename(path); err != nil {
		return "", summary, err
	}
	return path, summary, nil
}

// isOtherFile reports whether path has content that does not begin like a backup, such as a SQLite store or a key.
func isOtherFile(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	file, err := os.Open(path)
	if err != nil {
		return false // for example, another user's backup
	}
	defer file.Close()
	const magic = `{"klatchBackup":` // see header
	start, _ := io.ReadAll(io.LimitReader(file, int64(len(magic))))
	return !strings.HasPrefix(magic, string(start))
}

// TimeFormat is the layout of the UTC time in the names of backup files. Such names sort by age.
const TimeFormat = "20060102T150405Z"
