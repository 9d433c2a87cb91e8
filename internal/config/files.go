package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"go.uber.org/zap"

	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/store"
)

// Secret is a string that is redacted as "(secret)" when formatted or logged.
type Secret string

// String masks the secret.
func (s Secret) String() string {
	if s == "" {
		return ""
	}
	return "(secret)"
}

// GoString masks the secret in %#v.
func (s Secret) GoString() string { return strconv.Quote(s.String()) }

// ReadStorePassword returns the store password from KLATCH_STORE_PASSWORD or the password file.
func (c *Config) ReadStorePassword() (string, error) {
	switch {
	case c.StorePasswordFile == "":
		return strings.TrimRight(string(c.StorePassword), "\r\n"), nil
	case c.StorePassword != "":
		return "", fmt.Errorf("KLATCH_STORE_PASSWORD and %s are both set: keep one", c.Ref("store.password-file"))
	}
	text, err := secret.ReadFile(c.StorePasswordFile)
	if err != nil {
		return "", fmt.Errorf("%s: %w", c.Ref("store.password-file"), err)
	}
	password := strings.TrimRight(string(text), "\r\n") // not ReadLines, because a password may begin with #
	if password == "" {
		return "", fmt.Errorf("%s: %s is empty", c.Ref("store.password-file"), c.StorePasswordFile)
	}
	return password, nil
}

// FollowStorePassword is like ReadStorePassword, but its result reads the file again at each call. While that fails, as
// in the middle of an update, it returns the last password. The logger may be nil.
func (c *Config) FollowStorePassword(logger *zap.Logger) (store.Password, error) {
	first, err := c.ReadStorePassword()
	if err != nil {
		return nil, err
	}
	var last atomic.Pointer[string]
	last.Store(&first)
	var failing atomic.Bool
	return func() string {
		password, err := c.ReadStorePassword()
		failedBefore := failing.Swap(err != nil)
		if err == nil {
			last.Store(&password)
			return password
		}
		if !failedBefore && logger != nil {
			logger.Warn("cannot read the store password; using the previous one", zap.Error(err))
		}
		return *last.Load()
	}, nil
}

// StoreDir returns the store's data directory, which is empty for an in-memory store. local is false for a remote
// store.
func (c *Config) StoreDir() (dir string, local bool) {
	connector, err := store.Parse(c.Store)
	if on, local := connector.(store.LocalConnector); err == nil && local { // Problems reports the error
		return on.Dir(), true
	}
	return "", false
}

// DefaultDir holds the files of a node whose store has no directory.
const DefaultDir = "klatch-data"

// SecretPath returns the path of the cluster secret file. It is empty if the node has none, because it is standalone,
// or the store or the environment holds the secret. With a network store there is no default file, because a leftover
// one would separate the node from its peers.
func (c *Config) SecretPath() secret.File {
	if c.SecretFile != "" {
		return secret.File(c.SecretFile)
	}
	dir, local := c.StoreDir()
	if c.ClusterSecret != "" || StoreServers(c.Store) != nil || (local && dir == "" && len(c.Others()) == 0) {
		return ""
	}
	return secret.File(filepath.Join(cmp.Or(dir, DefaultDir), secret.FileName))
}

// StoreKeys reads the keys for encryption at rest.
func (c *Config) StoreKeys() (keys encryption.Keys, err error) {
	if c.StoreKeyFile == "" {
		return encryption.Off(), nil
	}
	text, err := secret.ReadFile(c.StoreKeyFile)
	if err == nil {
		keys, err = encryption.Parse(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Ref("store.key-file"), err)
	}
	return keys, nil
}
