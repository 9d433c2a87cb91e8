package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"klatch/internal/platform/userfile"
	"klatch/store"
)

func init() { store.Register("sqlite", parse) }

// parse parses sqlite:PATH or sqlite:///PATH.
func parse(url string) (store.Connector, error) {
	path := strings.TrimPrefix(strings.TrimPrefix(url, "sqlite:"), "//")
	if rest, ok := strings.CutPrefix(path, "/"); ok && filepath.VolumeName(rest) != "" {
		path = rest // sqlite:///C:/data/klatch.db on Windows
	}
	if path == "" || strings.ContainsAny(path, "?#") {
		return nil, fmt.Errorf("%w: use sqlite:PATH without parameters, such as sqlite:klatch-data/klatch.db",
			store.ErrInvalid)
	}
	if path == ":memory:" {
		return nil, fmt.Errorf("%w: use memory: for a store in memory, or sqlite:./:memory: for a file of that name",
			store.ErrInvalid)
	}
	path, err := userfile.Path(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrInvalid, err)
	}
	return connector(path), nil
}

// connector is the path of the database file.
type connector string

var (
	_ store.LocalConnector = connector("")
	_ store.OfflineChecker = connector("")
)

// CheckOffline implements store.OfflineChecker. It does not open the file.
func (c connector) CheckOffline(store.OpenOptions) error {
	switch info, err := os.Stat(string(c)); {
	case err == nil && info.IsDir():
		return fmt.Errorf("store %s: %w: it is a directory: name a file in it, such as sqlite:%s",
			c, ErrNoAccess, filepath.Join(string(c), "klatch.db"))
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("store %s: %w", c, noAccess(err))
	}
	return nil
}

// Open implements store.Connector.
func (c connector) Open(ctx context.Context, opts store.OpenOptions) (store.Conn, error) {
	opened, err := Open(ctx, Options{Path: string(c), MustExist: opts.MustExist, Logger: opts.Logger})
	if err != nil {
		return nil, err // avoid returning a typed nil *Store as a non-nil Conn
	}
	return opened, nil
}

// String implements store.Connector.
func (c connector) String() string { return "sqlite:" + string(c) }

// Dir implements store.LocalConnector. It resolves symbolic links, so that all processes using the file agree on the
// directory.
func (c connector) Dir() string {
	path := string(c)
	if real, err := filepath.EvalSymlinks(path); err == nil { // fails if the file does not exist yet
		path = real
	}
	return filepath.Dir(path)
}
