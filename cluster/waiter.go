package cluster

import (
	"math"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

// waiter waits for the peers to acknowledge a batch. The peerHealth lock guards all fields except done.
type waiter struct {
	done    chan struct{}
	seq     uint64         // the batch to acknowledge; unsent until addWaiter has run
	pending []proto.Sender // peers that have not acknowledged
	silent  []proto.Sender // unresponsive nodes; not waited for, but reported as unconfirmed
	over    bool           // done is closed, or the caller has given up
}

// unsent is the placeholder for the number of a batch that has not been sent yet.
const unsent = math.MaxUint64

func newWaiter() *waiter { return &waiter{done: make(chan struct{}), seq: unsent} }

func (w *waiter) confirmed(by proto.Sender) {
	w.pending = slices.DeleteFunc(w.pending, func(o proto.Sender) bool { return o == by })
	w.closeIfDone()
}

// giveUp stops waiting for a peer but still reports it as unconfirmed.
func (w *waiter) giveUp(on proto.Sender) {
	if slices.Contains(w.pending, on) {
		w.silent = append(w.silent, on)
		w.confirmed(on)
	}
}

func (w *waiter) closeIfDone() {
	if len(w.pending) == 0 && !w.over {
		w.over = true
		close(w.done)
	}
}

// addWaiter makes w wait until all peers have applied this node's batches up to seq. Suspected peers are not waited
// for; if alive, they fall out of sync within MaxLag.
func (h *peerHealth) addWaiter(w *waiter, seq uint64, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.over {
		return
	}
	w.seq = seq
	for sender, link := range h.known {
		switch {
		case link.acked >= seq, !link.replaced.IsZero():
		case link.suspected(now):
			w.silent = append(w.silent, sender)
		default:
			w.pending = append(w.pending, sender)
		}
	}
	for sender := range h.unreachable {
		w.silent = append(w.silent, sender)
	}
	h.waiters = append(h.waiters, w)
	w.closeIfDone()
}

// hasChecked reports whether the node records have been read at least once.
func (h *peerHealth) hasChecked() bool {
	select {
	case <-h.checked:
		return true
	default:
		return false
	}
}

// alone reports whether this node is known to be the only one, leaving no acknowledgements to wait for.
func (h *peerHealth) alone() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.hasChecked() && len(h.known) == 0 && len(h.unreachable) == 0
}

// orUnknown returns unconfirmed, or UnknownNodes if that is empty and the list of nodes is out of date. While this node
// was paused or partitioned, its record may have expired, and nodes may have started that do not know it.
func (h *peerHealth) orUnknown(unconfirmed []string, now time.Time) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(unconfirmed) == 0 && clock.Elapsed(h.lastRead, now) >= MaxLag {
		return []string{UnknownNodes}
	}
	return unconfirmed
}

// hasWaiters reports whether any Confirm call is waiting.
func (h *peerHealth) hasWaiters() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.waiters) > 0
}

// removeWaiter unregisters w and returns the names of the nodes that did not acknowledge.
func (h *peerHealth) removeWaiter(w *waiter) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.seq == unsent { // the caller has given up before its batch was sent
		w.over = true
		return []string{UnknownNodes}
	}
	h.waiters = slices.DeleteFunc(h.waiters, func(other *waiter) bool { return other == w })
	names := make([]string, 0, len(w.pending)+len(w.silent))
	for _, sender := range append(w.pending, w.silent...) {
		names = append(names, sender.Node)
	}
	return sortedSet(names)
}

// stopWaitingFor makes all waiters stop waiting for a peer. The caller holds the lock.
func (h *peerHealth) stopWaitingFor(peer proto.Sender) {
	for _, w := range h.waiters {
		w.confirmed(peer)
	}
}
