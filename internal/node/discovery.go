package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyregistry"
	"klatch/internal/membership/keyring"
	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/store"
)

// Nodes that share a database server need no other configuration. Their liveness records are the seed list, and the
// store holds the cluster secret. See docs/contributing/architecture.md#discovery-through-the-store.

// discovery finds a node's peers and their secret through the store.
type discovery struct {
	config  *config.Config
	logger  *zap.Logger
	storage *storage
	stored  keyring.Stored
	keys    *keyring.Rotation // nil until followSecrets runs

	keyed chan struct{} // closed once the node has the cluster secret
	tried chan struct{} // closed once the node has tried to join the nodes that the store lists
}

func newDiscovery(cfg *config.Config, s *storage, logger *zap.Logger) *discovery {
	d := &discovery{
		config: cfg, logger: logger, storage: s, stored: keyring.Stored{Store: *s.scans},
		keyed: make(chan struct{}), tried: make(chan struct{}),
	}
	if !cfg.SecretInStore() {
		close(d.keyed)
	}
	return d
}

// firstSecrets returns the secrets in the store. If the store is unavailable, the node starts with the random ones, and
// followSecrets replaces them.
func (d *discovery) firstSecrets(ctx context.Context, random []secret.Secret) []secret.Secret {
	if d.storage.identity.ID() == "" {
		return random
	}
	secrets, err := d.agreeOnSecrets(ctx, random)
	if err != nil {
		return random
	}
	d.logger.Info("secret of the cluster", zap.String("file", "none; the store holds it"),
		zap.String("fingerprint", secrets[0].Fingerprint()))
	close(d.keyed)
	return secrets
}

// agreeOnSecrets returns the secrets in the store. If they are missing, unreadable or include a removed one, it first
// writes own. Of several nodes that do so at once, one wins. A node that must not write to the store only reads.
func (d *discovery) agreeOnSecrets(ctx context.Context, own []secret.Secret) ([]secret.Secret, error) {
	secrets, cas, problem := d.readSecrets(ctx)
	invalid := errors.Is(problem, keyring.ErrUnreadable) || errors.Is(problem, keyring.ErrRemoved)
	if !invalid && !errors.Is(problem, store.ErrNotFound) || d.storage.observed.Refuses() {
		return secrets, problem
	}
	ctx, cancel := context.WithTimeout(ctx, 2*identity.CheckInterval)
	defer cancel()
	// If this node lacks a key that is in use, the record is not at fault.
	if err := keyregistry.Register(ctx, d.storage.scans.Store, d.storage.scans.Keys(), d.config.Name); err != nil {
		return nil, err
	}
	switch err := d.stored.Write(ctx, own, cas); {
	case errors.Is(err, store.ErrConflict):
		secrets, _, err = d.readSecrets(ctx)
		return secrets, err
	case err != nil:
		return nil, err
	case invalid:
		d.logger.Error("replaced the cluster secret in the store with the secret of this node", zap.Error(problem))
	}
	return own, nil
}

// readSecrets is like stored.Read, but also returns keyring.ErrRemoved.
func (d *discovery) readSecrets(ctx context.Context) ([]secret.Secret, store.CAS, error) {
	secrets, cas, err := d.stored.Read(ctx)
	if err == nil && d.keys != nil {
		err = d.keys.CheckRemoved(secrets)
	}
	return secrets, cas, err
}

// followSecrets keeps this node's secrets equal to those in the store, until ctx is done. This reunites nodes that
// missed a rotation, or that started while the store was unavailable or empty.
func (d *discovery) followSecrets(ctx context.Context, keys *keyring.Rotation) {
	if !d.config.SecretInStore() {
		return
	}
	d.keys = keys
	for d.awaitOtherSecrets(ctx) {
		err := d.keys.Follow(func(own []secret.Secret) ([]secret.Secret, error) {
			secrets, err := d.agreeOnSecrets(ctx, own)
			if err == nil && !slices.Equal(secrets, own) {
				d.logger.Info("adopted the cluster secret in the store",
					zap.String("fingerprint", secrets[0].Fingerprint()))
			}
			return secrets, err
		})
		// The health probes report store failures. A full or read-only store must still serve reads.
		if (err == nil || store.IsReadOnly(err)) && !closed(d.keyed) {
			close(d.keyed)
		}
	}
}

// awaitOtherSecrets waits until the store may hold other secrets than this node, which the periodic check of the store
// reveals without another read. It returns false if ctx is done.
func (d *discovery) awaitOtherSecrets(ctx context.Context) bool {
	if !closed(d.keyed) {
		return clock.Sleep(ctx, identity.RetryInterval) == nil
	}
	for {
		select {
		case records := <-d.storage.identity.Prefetched():
			stored := keyring.Stored{Store: encryption.Store{Store: records, Keys: d.storage.scans.Keys}}
			if secrets, _, err := stored.Read(ctx); err != nil || !slices.Equal(secrets, d.keys.Secrets()) {
				return true
			}
		case <-time.After(identity.CheckInterval + identity.RetryInterval): // the check is late or has failed
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// tryRegisteredNodes joins the nodes that the store lists, if the store is this node's seed list, or if its seeds have
// left it alone, as when the only seed restarts. Each node registers before it reads the list, so of any two nodes that
// start together, at least one finds the other.
func (d *discovery) tryRegisteredNodes(ctx context.Context, peers *cluster.Cluster, registered <-chan struct{}) {
	if !await(ctx, d.keyed) {
		return
	}
	if d.config.SeedsInStore() || (d.config.Gossip != "" && isAloneAfterSeeds(ctx, peers)) {
		if !await(ctx, registered) {
			return
		}
		peers.JoinAddresses(ctx)
	}
	close(d.tried)
}

// isAloneAfterSeeds waits for the first attempt to join the seeds, and reports whether it has found no live peer.
func isAloneAfterSeeds(ctx context.Context, peers *cluster.Cluster) bool {
	isLivePeer := func(m cluster.Member) bool { return m.Alive && !m.Self }
	return await(ctx, peers.SeedsTried()) && !slices.ContainsFunc(peers.Members(), isLivePeer)
}

// awaitPeers waits briefly for tryRegisteredNodes, so that the first invalidations of a program reach its peers.
// This matters most for a short-lived one. It returns immediately if the store is known to be down.
func (d *discovery) awaitPeers(ctx context.Context, registered <-chan struct{}) {
	if d.config.SeedsInStore() && closed(registered) {
		ctx, cancel := context.WithTimeout(ctx, identity.CheckTimeout)
		defer cancel()
		await(ctx, d.tried)
	}
}

// awaitRegistration waits briefly for this node's record to be stored, so that peers learn of the node even if it is
// killed right after its first write. It returns immediately if the store is known to be down.
func (d *discovery) awaitRegistration(ctx context.Context, registered <-chan struct{}) {
	if d.storage.identity.ID() == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, identity.CheckTimeout)
	defer cancel()
	await(ctx, registered)
}
