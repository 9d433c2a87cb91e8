package config

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"klatch/internal/storage/encryption"
	"klatch/internal/sys/secret"
	"klatch/store"
)

// Secret is a text that fmt and the log show as (secret).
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

// ReadStorePassword returns the password of the store, from KLATCH_STORE_PASSWORD or from the password file.
func (c *Config) ReadStorePassword() (string, error) {
	switch {
	case c.StorePasswordFile == "":
		return strings.TrimRight(string(c.StorePassword), "\r\n"), nil
	case c.StorePassword != "":
		return "", errors.New("KLATCH_STORE_PASSWORD and --store-password-file are both set: keep one")
	}
	text, err := secret.ReadFile(c.StorePasswordFile)
	if err != nil {
		return "", fmt.Errorf("--store-password-file: %w", err)
	}
	password := strings.TrimRight(string(text), "\r\n") // not ReadLines, because a password may begin with #
	if password == "" {
		return "", fmt.Errorf("--store-password-file: %s is empty", c.StorePasswordFile)
	}
	return password, nil
}

// StoreDir returns the directory that holds the data of the store. The directory is empty if the data is in memory. The second
// result is false if the store is not on this machine.
func (c *Config) StoreDir() (dir string, local bool) {
	connector, err := store.Parse(c.Store)
	if err != nil {
		return "", false // openStore reports this error
	}
	on, local := connector.(store.LocalConnector)
	if !local {
		return "", false
	}
	return on.Dir(), true
}

// DefaultDir holds the files of a node whose store has no directory.
const DefaultDir = "klatch-data"

// SecretPath returns the file with the secrets of the cluster. The name is empty for a single node with its store in memory.
func (c *Config) SecretPath() secret.File {
	dir, local := c.StoreDir()
	switch {
	case c.SecretFile != "":
		return secret.File(c.SecretFile)
	case local && dir == "" && len(c.Others()) == 0:
		return ""
	}
	return secret.File(filepath.Join(cmp.Or(dir, DefaultDir), secret.FileName))
}

// StoreKeys reads the keys with which the records of the store are encrypted.
func (c *Config) StoreKeys() (keys encryption.Keys, err error) {
	if c.StoreKeyFile == "" {
		return encryption.Off(), nil
	}
	text, err := secret.ReadFile(c.StoreKeyFile)
	if err == nil {
		keys, err = encryption.Parse(text)
	}
	if err != nil {
		return nil, fmt.Errorf("--store-key-file: %w", err)
	}
	return keys, nil
}
