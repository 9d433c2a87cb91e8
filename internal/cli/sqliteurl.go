package cli

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// rootDir is the root of the file system. Tests replace it.
var rootDir = "/"

// refuseRelativeSQLiteURL returns an error for a sqlite:///PATH that would create a file or a directory in the root.
// klatch reads such a path as absolute, but Django and SQLAlchemy as relative.
func refuseRelativeSQLiteURL(url string) error {
	rest, found := strings.CutPrefix(strings.TrimSpace(url), "sqlite:///")
	if !found || strings.HasPrefix(rest, "/") || filepath.VolumeName(rest) != "" {
		return nil
	}
	first, _, _ := strings.Cut(path.Clean("/" + rest)[1:], "/")
	if _, err := os.Lstat(filepath.Join(rootDir, first)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.New("--store: sqlite:///PATH is relative for Django, but absolute for klatch, which cannot share " +
		"your application's file: name another, as in sqlite:klatch-data/klatch.db or sqlite:/var/lib/klatch/klatch.db")
}
