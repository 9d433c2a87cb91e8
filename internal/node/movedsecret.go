package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/sys/secret"
	"klatch/proto"
	"klatch/store"
)

// The secret file's default location depends on the store. "klatch store copy" therefore records the old location in
// the new store, and a node that starts on the new store copies the file from there. The secret itself is never copied.

// formerSecretKey is the key of a record that holds the secret's fingerprint and file path, separated by a space.
var formerSecretKey = proto.NodeKey(idKey.Tenant, "#former-secret-file")

// RecordSecretFile records the configured secret file's location in target, the destination of a store copy.
func RecordSecretFile(ctx context.Context, c *config.Config, target store.Store) error {
	dir, _ := c.StoreDir()
	file := c.SecretPath() // empty if the store holds the secret, which leaves nothing to inherit
	fingerprint := "-"
	if secrets, err := file.Load(); err == nil { // the command may run on another host or as another user
		fingerprint = secrets[0].Fingerprint()
	}
	path := string(file)
	if dir != "" { // otherwise the path is relative to each node's working directory
		var err error
		if path, err = filepath.Abs(path); err != nil {
			return err
		}
	}
	_, err := target.Put(ctx, formerSecretKey, []byte(fingerprint+" "+path),
		store.PutOptions{TTL: store.Forever, Durable: true})
	if err != nil {
		return fmt.Errorf("record the location of the secret file in the new store: %w", err)
	}
	return nil
}

// usesDefaultSecret reports whether the secret file is at a default location, which a store migration may have changed.
// An embedded store has its own secret.
func usesDefaultSecret(c *config.Config) bool {
	return c.DefaultSecretPath() != "" && !c.Peered()
}

// inheritMissingSecret calls inheritSecret early for a joining node without a secret file, which [Check] would
// otherwise reject. It ignores errors; startup reports them.
func inheritMissingSecret(ctx context.Context, c *config.Config, logger *zap.Logger) {
	if !usesDefaultSecret(c) || len(c.Others()) == 0 {
		return
	}
	if _, err := os.Stat(string(c.DefaultSecretPath())); !errors.Is(err, fs.ErrNotExist) {
		return
	}
	if opened, err := OpenExistingStore(ctx, *c, logger); err == nil {
		_ = inheritSecret(ctx, c, opened, logger)
		_ = opened.Close()
	}
}

// inheritSecret copies the secret file used with the previous store if the default file is missing. It also replaces an
// older default file, which predates an earlier migration and may hold a retired secret.
func inheritSecret(ctx context.Context, c *config.Config, s store.Store, logger *zap.Logger) error {
	if !usesDefaultSecret(c) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	record, _ := s.Get(ctx, formerSecretKey) // without the record, there is nothing to inherit
	fingerprint, former, _ := strings.Cut(string(record.Value), " ")
	secrets, err := secret.File(former).Load()
	if err != nil {
		return nil // the file is not on this host
	}
	file := c.DefaultSecretPath()
	switch own, err := file.Load(); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil, own[0].Fingerprint() == fingerprint, secrets[0].Fingerprint() != fingerprint,
		!isOlder(string(file), former):
		return nil
	default:
		kept := secret.File(fmt.Sprintf("%s.replaced-%s", file, own[0].Fingerprint()))
		if err := kept.Replace(own); err != nil {
			return err
		}
		logger.Warn("moved an outdated secret file aside", zap.String("moved_to", string(kept)))
	}
	if err := file.Replace(secrets); err != nil {
		return fmt.Errorf("copy the cluster secret from %s: %w", former, err)
	}
	logger.Info("copied the cluster secret from the previous store's location",
		zap.String("from", former), zap.String("to", string(file)))
	return nil
}

func isOlder(path, other string) bool {
	a, errA := os.Stat(path)
	b, errB := os.Stat(other)
	return errA == nil && errB == nil && a.ModTime().Before(b.ModTime())
}
