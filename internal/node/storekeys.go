package node

import (
	"context"
	"errors"
	"fmt"

	"klatch/internal/record/casput"
	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
)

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

// watchStoreKeys reads the key file, and makes the node follow its changes.
func (n *Node) watchStoreKeys() error {
	if n.config.StoreKeyFile == "" {
		n.storeKeys.Store(new(encryption.Off()))
		return nil
	}
	return n.files.add("store-key-file", func(texts [][]byte) error {
		keys, err := encryption.Parse(texts[0])
		if err == nil && n.storeKeys.Load() != nil { // checkStoreKeys registers the first keys, when the store answers
			ctx, cancel := context.WithTimeout(context.Background(), casput.Timeout)
			defer cancel()
			err = keys.Register(ctx, n.store, n.config.Name)
		}
		if err == nil {
			n.storeKeys.Store(&keys)
		}
		return err
	}, file{n.config.StoreKeyFile, secret.ReadFile})
}

// checkStoreKeys returns an error if the store has records that this node cannot read. The node repeats the check while it runs, because
// another node may begin to use a new key. If the store fails, its probes say so.
func (n *Node) checkStoreKeys(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	keys := *n.storeKeys.Load()
	if err := keys.Register(ctx, n.store, n.config.Name); errors.Is(err, encryption.ErrNoKey) {
		return err
	}
	_ = keys.Announce(ctx, n.store, n.config.Name) // the next check tries again
	return nil
}
