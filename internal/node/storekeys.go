package node

import (
	"context"
	"errors"
	"sync/atomic"

	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyregistry"
	"klatch/internal/record"
	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/store"
)

// storeKeys holds the keys with which a node encrypts its records, and keeps them registered in the store.
type storeKeys struct {
	node      string
	store     store.Store // set once it is open
	current   atomic.Pointer[encryption.Keys]
	lastCheck atomic.Pointer[error] // the last result of check that the store has confirmed
	// checked stays open while a key is missing, or a failed shard prevents the check. A node that became ready then
	// could write to the other shards with a key that its peers lack.
	checked chan struct{}
}

func (k *storeKeys) get() encryption.Keys { return *k.current.Load() }

// load loads the key file and registers it for hot reloading.
func (k *storeKeys) load(c *config.Config, files *Reloader) error {
	path := c.StoreKeyFile
	if path == "" {
		k.current.Store(new(encryption.Off()))
		return nil
	}
	return files.Add(c, "store.key-file", func(texts [][]byte) error {
		keys, err := encryption.Parse(texts[0])
		if err == nil && k.current.Load() != nil { // check registers the initial keys once the store is up
			ctx, cancel := context.WithTimeout(context.Background(), record.WriteTimeout)
			defer cancel()
			err = keyregistry.Register(ctx, k.store, keys, k.node)
		}
		if err == nil {
			k.current.Store(&keys)
		}
		return err
	}, File{path, secret.ReadFile})
}

// check returns an error if the store has records that this node cannot decrypt. It runs periodically, because
// a peer may start using a new key. If the store fails, the previous result stands.
func (k *storeKeys) check(ctx context.Context, records store.Store) error {
	ctx, cancel := context.WithTimeout(ctx, identity.CheckTimeout)
	defer cancel()
	keys := k.get()
	err := keyregistry.Register(ctx, records, keys, k.node)
	if !errors.Is(err, store.ErrPartial) && !errors.Is(err, encryption.ErrNoKey) && !closed(k.checked) {
		close(k.checked)
	}
	if err == nil || errors.Is(err, encryption.ErrNoKey) {
		k.lastCheck.Store(new(err))
	} else if previous := k.lastCheck.Load(); previous != nil {
		err = *previous
	} else {
		err = nil // the health probes report the failure
	}
	// A node that waits for its peers announces too, since they may be waiting for it.
	if err == nil || errors.Is(err, keyregistry.ErrPeerKey) {
		_ = keyregistry.Announce(ctx, records, keys, k.node) // retried by the next check
	}
	return err
}
