package node

import (
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/membership/keyring"
	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/keyregistry"
	"klatch/store"
)

// Nodes that share a database server need no other configuration. Their liveness records are the seed list, and the
// store holds the cluster secret. See docs/design/decisions/0025-discovery-through-the-store.md.

// discovery is the progress of a node's search for its peers.
type discovery struct {
	keyed chan struct{} // closed once the node has the cluster secret
	tried chan struct{} // closed once the node has tried to join the nodes that the store lists
}

// startDiscovery obtains the cluster secret if the store holds it. If the store is unavailable, the node starts with a
// random secret, and followSecrets replaces it.
func (n *Node) startDiscovery(ctx context.Context) {
	n.discovery = discovery{keyed: make(chan struct{}), tried: make(chan struct{})}
	if !n.config.SecretInStore() {
		close(n.discovery.keyed)
		return
	}
	stored := keyring.Stored{Store: encryption.Store{Store: n.store, Keys: n.scanStore.Keys}}
	n.keeper = stored
	if n.storeWatch.known.id == "" {
		return
	}
	if secrets, err := n.agreeOnSecrets(ctx, stored, n.secrets); err == nil {
		n.secrets = secrets
		n.logger.Info("secret of the cluster", zap.String("file", "none; the store holds it"),
			zap.String("fingerprint", secrets[0].Fingerprint()))
		close(n.discovery.keyed)
	}
}

// agreeOnSecrets returns the secrets in the store. If they are missing, unreadable or include a removed one, it first
// writes own. Of several nodes that do so at once, one wins. A node that must not write to the store only reads.
func (n *Node) agreeOnSecrets(
	ctx context.Context, stored keyring.Stored, own []secret.Secret,
) ([]secret.Secret, error) {
	secrets, cas, problem := n.readSecrets(ctx, stored)
	invalid := errors.Is(problem, keyring.ErrUnreadable) || errors.Is(problem, keyring.ErrRemoved)
	if !invalid && !errors.Is(problem, store.ErrNotFound) || n.observed.Refuses() {
		return secrets, problem
	}
	ctx, cancel := context.WithTimeout(ctx, 2*storeWatchInterval)
	defer cancel()
	// If this node lacks a key that is in use, the record is not at fault.
	if err := keyregistry.Register(ctx, n.store, stored.Store.Keys(), n.config.Name); err != nil {
		return nil, err
	}
	switch err := stored.Write(ctx, own, cas); {
	case errors.Is(err, store.ErrConflict):
		secrets, _, err = n.readSecrets(ctx, stored)
		return secrets, err
	case err != nil:
		return nil, err
	case invalid:
		n.logger.Error("replaced the cluster secret in the store with the secret of this node", zap.Error(problem))
	}
	return own, nil
}

// readSecrets is like stored.Read, but also returns keyring.ErrRemoved.
func (n *Node) readSecrets(ctx context.Context, stored keyring.Stored) ([]secret.Secret, store.CAS, error) {
	secrets, cas, err := stored.Read(ctx)
	if err == nil && n.keys != nil { // nil during startup
		err = n.keys.CheckRemoved(secrets)
	}
	return secrets, cas, err
}

// followSecrets keeps this node's secrets equal to those in the store, until ctx is done. This reunites nodes that
// missed a rotation, or that started while the store was unavailable or empty.
func (n *Node) followSecrets(ctx context.Context) {
	stored, ok := n.keeper.(keyring.Stored)
	for ok {
		interval := joinWatchInterval
		if closed(n.discovery.keyed) {
			interval = storeWatchInterval
		}
		if clock.Sleep(ctx, interval) != nil {
			return
		}
		err := n.keys.Follow(func(own []secret.Secret) ([]secret.Secret, error) {
			secrets, err := n.agreeOnSecrets(ctx, stored, own)
			if err == nil && !slices.Equal(secrets, own) {
				n.logger.Info("adopted the cluster secret in the store",
					zap.String("fingerprint", secrets[0].Fingerprint()))
			}
			return secrets, err
		})
		// The health probes report store failures. A full or read-only store must still serve reads.
		if (err == nil || store.IsReadOnly(err)) && !closed(n.discovery.keyed) {
			close(n.discovery.keyed)
		}
	}
}

// tryRegisteredNodes joins the nodes that the store lists, if the store is this node's seed list. Each node registers
// before it reads the list, so of any two nodes that start together, at least one finds the other.
func (n *Node) tryRegisteredNodes(ctx context.Context) {
	if !await(ctx, n.discovery.keyed) {
		return
	}
	if n.config.SeedsInStore() {
		if !await(ctx, n.liveness.Ready()) {
			return
		}
		n.cluster.JoinSought(ctx)
	}
	close(n.discovery.tried)
}

// awaitDiscovery waits briefly for tryRegisteredNodes, so that the first invalidations of a program reach its peers.
// This matters most for a short-lived one. It returns immediately if the store is known to be down.
func (n *Node) awaitDiscovery(ctx context.Context) {
	if n.config.SeedsInStore() && closed(n.liveness.Ready()) {
		ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
		defer cancel()
		await(ctx, n.discovery.tried)
	}
}
