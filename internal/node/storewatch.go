package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/storage/encryption"
	"klatch/internal/storage/identity"
	"klatch/internal/storage/keyregistry"
	"klatch/internal/telemetry/health"
	"klatch/store"
)

const (
	// storeWatchInterval is how often a node verifies that its store is unchanged and matches its peers'. A joining
	// node uses joinWatchInterval instead, because its readiness depends on the check.
	storeWatchInterval = 2 * time.Second
	joinWatchInterval  = 200 * time.Millisecond
	// identifyTimeout bounds each check, and the wait for an unavailable store during startup.
	identifyTimeout = time.Second
)

// storeWatch detects when the node's store differs from the cluster's or is replaced at run time.
type storeWatch struct {
	known    storeIdentity // the store that the node's state belongs to
	former   string        // the ID before the last restore
	lost     lostStore
	agreed   chan struct{} // closed once the other nodes have the same store
	replaced chan struct{} // closed when the known store has been replaced

	keyCheck atomic.Pointer[error] // the last result of checkStoreKeys that the store has confirmed
}

// StoreReplaced returns a channel that is closed when a different, working store has replaced the node's. All in-memory
// state belongs to the old store, so the caller must stop this node and start a new one.
func (n *Node) StoreReplaced() <-chan struct{} { return n.storeWatch.replaced }

// watchStore checks the store periodically until ctx is done.
func (n *Node) watchStore(ctx context.Context) {
	if !await(ctx, n.observed.Up()) || !await(ctx, n.cluster.Searched()) {
		return
	}
	for {
		began := now()
		identified := n.checkStore(ctx)
		n.storePin.checked.Store(&began)
		interval := joinWatchInterval
		if identified && closed(n.storeWatch.agreed) && (closed(n.storeWatch.replaced) || !n.storePin.foreign.Load()) {
			interval = storeWatchInterval
		}
		if clock.Sleep(ctx, interval) != nil {
			return
		}
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// checkStore compares the store's ID with the known one and with the peers'. It reports whether the ID could be read.
func (n *Node) checkStore(ctx context.Context) (identified bool) {
	w := &n.storeWatch
	found, err := n.identifyStore(ctx)
	if err != nil { // the health probes report the cause
		return false
	}
	if w.known.id == "" {
		w.known = found
	}
	if w.known.id != found.id && !n.followStore(ctx, found) {
		if slices.ContainsFunc([]health.Kind{
			health.StoreRestoring, health.StoreReplaced, health.StoreKey,
		}, n.problems.Has) {
			n.problems.Set(health.StoreLost, "")
		}
		return true
	}
	if !identity.ID(found.id).Restoring() {
		n.storePin.set(found)
	}
	n.storePin.foreign.Store(false)
	n.cluster.SetStore(found.id, found.url)
	n.problems.Set(health.StoreReplaced, "")
	if n.checkUsable(ctx, found.id) == nil { // otherwise wait for a new store ID or key file
		n.compareWithPeers()
	}
	n.problems.Set(health.StoreLost, "")
	return true
}

// followStore handles a change of store ID. It reports whether the store is usable now.
func (n *Node) followStore(ctx context.Context, found storeIdentity) bool {
	w := &n.storeWatch
	if !n.storePin.foreign.Swap(true) && restoredInPlace(w.known, found) {
		// The node missed the restore. Pause for one interval so that in-flight operations fail.
		n.observed.Refuse(errRestoring)
		n.problems.Set(health.StoreRestoring, "the store was restored: this node becomes ready in a moment")
		return false
	}
	switch {
	case identity.ID(found.id).Restoring(): // a restart would not help
		n.cluster.SetStore(found.id, found.url)
		_ = n.checkUsable(ctx, found.id)
	case restoredInPlace(w.known, found):
		return n.adoptRestoredStore(ctx, found) == nil
	case !closed(w.replaced) && n.checkReplacement(ctx):
		n.cluster.SetStore("", found.url) // a program that never restarts must not keep peers from the new store
		close(w.replaced)
	}
	return false
}

// compareWithPeers checks that the peers use the same store. It ignores peers that still have the former ID, which are
// about to adopt the same restore.
func (n *Node) compareWithPeers() {
	w := &n.storeWatch
	text := otherStore(slices.DeleteFunc(slices.Clone(n.cluster.Members()), func(m cluster.Member) bool {
		return !m.Self && m.Meta.StoreID == w.former
	}))
	n.problems.Set(health.OtherStore, text)
	if text != "" {
		return
	}
	n.rememberStore(w.known)
	if !closed(w.agreed) {
		close(w.agreed)
	}
}

// checkUsableAtStart is like checkUsable, but gives peers one check interval to announce their keys. Until a node that
// starts at the same time has done so, the store lists the keys of its previous run.
func (n *Node) checkUsableAtStart(ctx context.Context, id string) error {
	for began := time.Now(); ; {
		err := n.checkUsable(ctx, id)
		if !errors.Is(err, keyregistry.ErrPeerKey) || time.Since(began) > storeWatchInterval ||
			clock.Sleep(ctx, joinWatchInterval) != nil {
			return err
		}
	}
}

// checkUsable returns an error, and blocks all store operations, if this node must not use the store with the given ID.
// Failing readiness is not enough, because local clients may never check it.
func (n *Node) checkUsable(ctx context.Context, id string) error {
	var restoring, key string
	var refusal *store.RefusedError
	if identity.ID(id).Restoring() {
		restoring = "records are being copied into the store: this node becomes ready when that has ended. If it was " +
			"interrupted, run it again: klatch store restore --replace FILE"
		refusal = errRestoring
	} else if err := n.checkStoreKeys(ctx); err != nil {
		key = err.Error()
		refusal = encryption.Refusal(err)
	}
	n.observed.Refuse(refusal)
	n.problems.Set(health.StoreRestoring, restoring)
	n.problems.Set(health.StoreKey, key)
	if refusal != nil {
		return refusal.Cause
	}
	return nil
}

// errUnusable is the cause of errors returned while the store must not be used.
var errUnusable = errors.New("no node can use it")

var errRestoring = &store.RefusedError{Reason: "records are being copied into the store", Cause: errUnusable}

// checkReplacement reports whether the new store is usable. It may be incomplete, for example while still being copied.
func (n *Node) checkReplacement(ctx context.Context) bool {
	text := "another store has taken the place of " + n.storeWatch.known.url
	opened, err := OpenExistingStore(ctx, *n.config, n.logger)
	if err == nil {
		err = opened.Close()
	}
	if err != nil {
		n.problems.Set(health.StoreReplaced, fmt.Sprintf("%s, and this node cannot open it: %v", text, err))
		return false
	}
	n.problems.Set(health.StoreReplaced, text+": klatch serve changes over to it by itself; start other programs again")
	return true
}
