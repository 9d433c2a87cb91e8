package node

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"strings"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/platform"
	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/memory"
	_ "klatch/store/sqlite" // every node has this driver
)

// OpenStore opens the configured store without starting a node, creating the store if necessary.
func OpenStore(ctx context.Context, cfg config.Config, logger *zap.Logger) (store.Conn, error) {
	return openStore(ctx, &cfg, nil, store.OpenOptions{Now: now, Logger: logger})
}

// OpenExistingStore is like [OpenStore] but fails if the store does not exist.
func OpenExistingStore(ctx context.Context, cfg config.Config, logger *zap.Logger) (store.Conn, error) {
	return openStore(ctx, &cfg, nil, store.OpenOptions{Now: now, Logger: logger, MustExist: true})
}

// openStore opens the configured store, adding the credentials to opts. The URL scheme selects the driver.
// peering is nil unless a node opens the embedded store.
func openStore(
	ctx context.Context, cfg *config.Config, peering *embedding.Peering, opts store.OpenOptions,
) (store.Conn, error) {
	connector, err := store.Parse(cfg.Store)
	if err != nil {
		return nil, fmt.Errorf("%w: store: %w", config.ErrInvalid, err)
	}
	password, err := cfg.FollowStorePassword(opts.Logger)
	if err != nil {
		return nil, config.Invalid(err)
	}
	opts.User, opts.Password, opts.SecretFile = cfg.StoreUser, password, cfg.SecretFile
	var opened store.Conn
	if embedded, ok := connector.(embedding.Connector); ok && peering != nil {
		opened, err = embedded.OpenNode(ctx, peering, opts)
	} else {
		opened, err = connector.Open(ctx, opts)
	}
	if errors.Is(err, store.ErrInvalid) {
		err = config.Invalid(err)
	}
	return opened, err
}

// openKnownStore opens a node's store. If the file of a store that the node has used is missing, it returns a
// placeholder instead of creating a new file, so that the node can start, report the problem and wait for the file.
func openKnownStore(
	ctx context.Context, cfg *config.Config, peering *embedding.Peering, opts store.OpenOptions,
) (conn store.Conn, placeholder bool, err error) {
	opts.MustExist = fileStore(cfg) && identity.History(historyFile(cfg)).Exists()
	conn, err = openStore(ctx, cfg, peering, opts)
	if opts.MustExist && errors.Is(err, fs.ErrNotExist) {
		return memory.New(memory.Options{Now: now}), true, nil
	}
	return conn, false, err
}

// fileStore reports whether the store is a SQLite file.
func fileStore(c *config.Config) bool { return strings.HasPrefix(c.Store, "sqlite:") }

// historyFile returns the path of the file that persists the expected store across restarts, or "" if the
// node has no directory. Its name shares no prefix with the store file, so "mv klatch.db*" leaves it in place.
func historyFile(c *config.Config) string {
	dir, local := c.StoreDir()
	name := store.Redact(c.Store)
	switch {
	case local && dir == "", !local && (c.SecretFile != "" || c.SecretPath() == ""):
		return ""
	case !local:
		dir = config.DefaultDir
	case fileStore(c):
		name = filepath.Base(strings.TrimPrefix(name, "sqlite:")) // the directory may be moved
	default:
		name = ""
	}
	return filepath.Join(dir, fmt.Sprintf("known-store-%08x", crc32.ChecksumIEEE([]byte(name))))
}

// StoreLocation holds the settings with which a command on a node's host opens the node's store, from any directory.
// It names the files with secrets, but contains none.
type StoreLocation struct {
	URL          string `json:"url"`
	User         string `json:"user,omitempty"`
	PasswordFile string `json:"passwordFile,omitempty"`
	KeyFile      string `json:"keyFile,omitempty"`
	SecretFile   string `json:"secretFile,omitempty"`
}

// LocateStore returns the location of the configured store.
func LocateStore(c *config.Config) StoreLocation {
	l := StoreLocation{
		URL: store.Redact(c.Store), User: c.StoreUser,
		PasswordFile: absolute(c.StorePasswordFile), KeyFile: absolute(c.StoreKeyFile),
	}
	if dir, _ := c.StoreDir(); dir != "" {
		scheme, path, _ := strings.Cut(l.URL, ":")
		l.URL = scheme + ":" + absolute(path)
	}
	if c.Peered() {
		l.SecretFile = absolute(c.SecretFile)
	}
	return l
}

// Flags yields the name and value of each command-line flag that the location sets.
func (l StoreLocation) Flags(yield func(name, value string) bool) {
	for _, flag := range []struct{ name, value string }{
		{"store", l.URL}, {"store.user", l.User}, {"store.password-file", l.PasswordFile},
		{"store.key-file", l.KeyFile}, {"secret-file", l.SecretFile},
	} {
		if flag.value != "" && !yield(flag.name, flag.value) {
			return
		}
	}
}

// ShellFlags returns the flags, quoted for a shell.
func (l StoreLocation) ShellFlags() string {
	var words []string
	for name, value := range l.Flags {
		words = append(words, platform.ShellQuote("--"+name+"="+value))
	}
	return strings.Join(words, " ")
}

// absolute makes a path absolute, unless it is empty or the working directory is unknown.
func absolute(path string) string {
	full, err := filepath.Abs(path)
	if path == "" || err != nil {
		return path
	}
	return full
}
