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
	"klatch/internal/platform"
	"klatch/internal/storage/embedding"
	"klatch/internal/storage/identity"
	"klatch/store"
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

// storeFlags returns the store's URL for display, and the flags with which a command finds the store.
func storeFlags(c *config.Config) (url, flags string) {
	url = store.Redact(c.Store)
	if dir, _ := c.StoreDir(); dir != "" { // the commands must work in any directory
		scheme, path, _ := strings.Cut(url, ":")
		if full, err := filepath.Abs(path); err == nil {
			url = scheme + ":" + full
		}
	}
	flags = platform.ShellQuote("--store=" + url)
	if c.StoreUser != "" {
		flags += " " + platform.ShellQuote("--store.user="+c.StoreUser)
	}
	if c.StorePasswordFile != "" {
		flags += " " + platform.ShellQuote("--store.password-file="+c.StorePasswordFile)
	}
	if c.Peered() && c.SecretFile != "" {
		flags += " " + platform.ShellQuote("--secret-file="+c.SecretFile)
	}
	return url, flags
}
