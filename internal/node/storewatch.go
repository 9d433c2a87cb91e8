package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/backup"
	"klatch/internal/clock"
	"klatch/internal/encryption"
	"klatch/internal/health"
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
	known    identity      // the store with which the node began
	agreed   chan struct{} // closed once the other nodes have the same store
	replaced chan struct{} // closed when another store has taken the place of the known one
}

func newStoreWatch() storeWatch {
	return storeWatch{agreed: make(chan struct{}), replaced: make(chan struct{})}
}

// StoreReplaced returns a channel that is closed when the store was replaced by another one, which works. Everything in the
// memory of the node belongs to the old store. So the caller has to stop this node and start a new one.
func (n *Node) StoreReplaced() <-chan struct{} { return n.storeWatch.replaced }

// watchStore checks the store until ctx ends or the store was replaced.
func (n *Node) watchStore(ctx context.Context) {
	for _, done := range []<-chan struct{}{n.observed.Up(), n.cluster.Searched()} {
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
	}
	for !n.checkStore(ctx) {
		interval := joinWatchInterval
		select {
		case <-n.storeWatch.agreed:
			interval = storeWatchInterval
		default:
		}
		if clock.Sleep(ctx, interval) != nil {
			return
		}
	}
	close(n.storeWatch.replaced)
}

// checkStore compares the store with the one that the node has begun with, and with the store of the other nodes. It reports
// whether the store was replaced.
func (n *Node) checkStore(ctx context.Context) (replaced bool) {
	w := &n.storeWatch
	found, err := n.identifyStore(ctx)
	switch {
	case err != nil: // the probes of the store find out why, and say so
		return false
	case w.known.id == "":
		w.known = found
		n.cluster.SetStore(found.id, found.url)
	case w.known.id != found.id && !backup.Restoring(found.id): // else the store gets another id soon
		if backup.Moved(found.id) || found.file() != w.known.file() {
			return n.checkReplacement(ctx)
		}
		n.adoptRestoredStore(found)
	}
	if n.checkUsable(ctx, found.id) != nil {
		return false // the node waits for a new id of the store, or for a new key file
	}
	text := otherStore(n.cluster.Members())
	n.problems.Set(health.OtherStore, text)
	if text == "" {
		select {
		case <-w.agreed:
		default:
			close(w.agreed)
		}
	}
	return false
}

// adoptRestoredStore changes over to a store that has a new ID behind the same connection, without a restart.
func (n *Node) adoptRestoredStore(found identity) {
	if known := n.storeWatch.known.id; backup.Restoring(known) || backup.Moved(known) {
		n.dropCachedRecords() // this node has served nothing, so it has seen no write get lost
	} else {
		n.resetCachedState()
	}
	n.storeWatch.known = found
	n.cluster.SetStore(found.id, found.url)
}

// checkUsable returns an error if this node must not use a store with this id. Then all its operations fail. Being not ready is not
// enough: programs on this machine may not ask for that.
func (n *Node) checkUsable(ctx context.Context, id string) error {
	restoring, moved, key := "", "", ""
	var refusal *store.RefusedError
	switch {
	case backup.Restoring(id):
		restoring = "records are being copied into the store: this node becomes ready when klatch store restore or klatch store copy --finish has ended. If it has failed, run it again"
		refusal = &store.RefusedError{Reason: "records are being copied into the store", Cause: errUnusable}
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

func (n *Node) identifyStore(ctx context.Context) (identity, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	return identify(ctx, &n.config, n.store)
}

// checkReplacement reports whether the new store can be used. It may still be incomplete, for example while it is copied.
func (n *Node) checkReplacement(ctx context.Context) bool {
	text := "another store has taken the place of " + n.storeWatch.known.url
	opened, err := openStore(ctx, &n.config, store.OpenOptions{Now: now, Logger: n.logger})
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
