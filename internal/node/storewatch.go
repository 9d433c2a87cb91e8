package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/storage/backup"
	"klatch/internal/storage/encryption"
	"klatch/internal/sys/clock"
	"klatch/internal/telemetry/health"
	"klatch/store"
)

const (
	// storeWatchInterval is how often a node checks that its store is still the same one, and the store of the other nodes. A node
	// that joins checks it every joinWatchInterval, because it becomes ready only after that.
	storeWatchInterval = 2 * time.Second
	joinWatchInterval  = 200 * time.Millisecond
	// identifyTimeout limits one of these checks. It also limits how long the start of a node waits for a store that is down.
	identifyTimeout = time.Second
)

// storeWatch notices when the store of this node is not the store of its cluster, or is replaced while the node runs.
type storeWatch struct {
	known    identity // the store that the state of the node belongs to
	former   string   // the ID before the last restore
	lost     lostStore
	agreed   chan struct{} // closed once the other nodes have the same store
	replaced chan struct{} // closed when another store has taken the place of the known one
}

func newStoreWatch() storeWatch {
	return storeWatch{agreed: make(chan struct{}), replaced: make(chan struct{})}
}

// StoreReplaced returns a channel that is closed when the store was replaced by another one, which works. Everything in the
// memory of the node belongs to the old store. So the caller has to stop this node and start a new one.
func (n *Node) StoreReplaced() <-chan struct{} { return n.storeWatch.replaced }

// watchStore checks the store until ctx ends.
func (n *Node) watchStore(ctx context.Context) {
	for _, done := range []<-chan struct{}{n.observed.Up(), n.cluster.Searched()} {
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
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

// checkStore compares the store with the one that the node knows, and with the store of the other nodes. It reports
// whether it could read the ID of the store.
func (n *Node) checkStore(ctx context.Context) (identified bool) {
	w := &n.storeWatch
	found, err := n.identifyStore(ctx)
	if err != nil { // the probes of the store find out why, and say so
		return false
	}
	if w.known.id == "" {
		w.known = found
	}
	if w.known.id != found.id && !n.followStore(ctx, found) {
		if slices.ContainsFunc([]health.Kind{health.StoreRestoring, health.StoreReplaced, health.StoreKey}, n.problems.Has) {
			n.problems.Set(health.StoreLost, "")
		}
		return true
	}
	if !backup.Restoring(found.id) && !backup.Moved(found.id) {
		n.storePin.set(found)
	}
	n.storePin.foreign.Store(false)
	n.cluster.SetStore(found.id, found.url)
	n.problems.Set(health.StoreReplaced, "")
	if n.checkUsable(ctx, found.id) == nil { // else the node waits for a new id of the store, or for a new key file
		n.compareWithPeers()
	}
	n.problems.Set(health.StoreLost, "")
	return true
}

// followStore handles a new ID of the store. It reports whether the node can use the store now.
func (n *Node) followStore(ctx context.Context, found identity) bool {
	w := &n.storeWatch
	if backup.Leaving(found.id) {
		n.storePin.set(found) // the node saves its last changes, and klatch store copy waits for that
	} else if !n.storePin.foreign.Swap(true) && restoredInPlace(w.known, found) {
		// The node has missed the restore. It pauses for one interval, so that its operations in flight fail.
		n.observed.Refuse(errRestoring)
		n.problems.Set(health.StoreRestoring, "the store was restored: this node becomes ready in a moment")
		return false
	}
	switch {
	case backup.Restoring(found.id), backup.Moved(found.id) && !backup.Leaving(found.id): // a restart would not help
		n.cluster.SetStore(found.id, found.url)
		_ = n.checkUsable(ctx, found.id)
	case restoredInPlace(w.known, found):
		return n.adoptRestoredStore(ctx, found) == nil
	case !closed(w.replaced) && n.checkReplacement(ctx):
		n.cluster.SetStore("", found.url) // a program that does not restart must not keep other nodes from the new store
		close(w.replaced)
	}
	return false
}

// compareWithPeers checks that the other nodes have the same store. A node that still has the former ID is about to
// follow the same restore.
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
		if !errors.Is(err, encryption.ErrPeerKey) || time.Since(began) > storeWatchInterval ||
			clock.Sleep(ctx, joinWatchInterval) != nil {
			return err
		}
	}
}

// checkUsable returns an error if this node must not use a store with this id. Then all its operations fail. Being not ready is not
// enough: programs on this machine may not ask for that.
func (n *Node) checkUsable(ctx context.Context, id string) error {
	restoring, moved, key := "", "", ""
	var refusal *store.RefusedError
	switch {
	case backup.Restoring(id):
		restoring = "records are being copied into the store: this node becomes ready when that has ended. If it was " +
			"interrupted, run it again: klatch store restore --replace FILE, or klatch store copy --finish FROM TO"
		refusal = errRestoring
	case backup.Moved(id):
		moved = "the records of this store are in another one now, by klatch store copy: start this node with --store set to the new one"
		refusal = &store.RefusedError{Reason: "the records are in another store now", Cause: errUnusable}
	default:
		if err := n.checkStoreKeys(ctx); err != nil {
			key, refusal = err.Error(), encryption.Refusal(err)
		}
	}
	n.observed.Refuse(refusal)
	n.problems.Set(health.StoreRestoring, restoring)
	n.problems.Set(health.StoreMoved, moved)
	n.problems.Set(health.StoreKey, key)
	if refusal != nil {
		return refusal.Cause
	}
	return nil
}

// errUnusable is the cause of errors while nodes must not use their store.
var errUnusable = errors.New("no node can use it")

var errRestoring = &store.RefusedError{Reason: "records are being copied into the store", Cause: errUnusable}

// checkReplacement reports whether the new store can be used. It may still be incomplete, for example while it is copied.
func (n *Node) checkReplacement(ctx context.Context) bool {
	text := "another store has taken the place of " + n.storeWatch.known.url
	opened, err := openStore(ctx, &n.config, store.OpenOptions{Now: now, Logger: n.logger, MustExist: true})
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
