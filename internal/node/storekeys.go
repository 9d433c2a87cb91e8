package node

import (
	"context"
	"errors"

	"klatch/internal/record"
	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/keyregistry"
)

// watchStoreKeys loads the key file and registers it for hot reloading.
func (n *Node) watchStoreKeys() error {
	if n.config.StoreKeyFile == "" {
		n.storeKeys.Store(new(encryption.Off()))
		return nil
	}
	return n.files.Add("store.key-file", func(texts [][]byte) error {
		keys, err := encryption.Parse(texts[0])
		if err == nil && n.storeKeys.Load() != nil { // checkStoreKeys registers the initial keys once the store is up
			ctx, cancel := context.WithTimeout(context.Background(), record.WriteTimeout)
			defer cancel()
			err = keyregistry.Register(ctx, n.store, keys, n.config.Name)
		}
		if err == nil {
			n.storeKeys.Store(&keys)
		}
		return err
	}, File{n.config.StoreKeyFile, secret.ReadFile})
}

// checkStoreKeys returns an error if the store has records that this node cannot decrypt. It runs periodically, because
// a peer may start using a new key. If the store fails, the previous result stands.
func (n *Node) checkStoreKeys(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	keys := *n.storeKeys.Load()
	err := keyregistry.Register(ctx, n.store, keys, n.config.Name)
	if err == nil || errors.Is(err, encryption.ErrNoKey) {
		n.storeWatch.keyCheck.Store(new(err))
	} else if previous := n.storeWatch.keyCheck.Load(); previous != nil {
		err = *previous
	} else {
		err = nil // the health probes report the failure
	}
	// A node that waits for its peers announces too, since they may be waiting for it.
	if err == nil || errors.Is(err, keyregistry.ErrPeerKey) {
		_ = keyregistry.Announce(ctx, n.store, keys, n.config.Name) // retried by the next check
	}
	return err
}
