package cluster

import (
	"slices"
	"time"

	"klatch/proto"
)

// waiter waits until the peers have confirmed a batch. The lock of peerHealth guards all fields except done.
type waiter struct {
	done    chan struct{}
	seq     uint64
	pending []proto.Sender // peers that have not confirmed
	silent  []proto.Sender // nodes that the waiter does not wait for, because they send nothing; they count as not confirmed
	over    bool
}

func newWaiter() *waiter { return &waiter{done: make(chan struct{})} }

func (w *waiter) confirmed(by proto.Sender) {
	w.pending = slices.DeleteFunc(w.pending, func(o proto.Sender) bool { return o == by })
	w.closeIfDone()
}

// giveUp stops waiting for a peer, but counts it as not confirmed.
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

// addWaiter makes w wait until all peers have applied this node's batches up to seq. It does not wait for a peer that is
// suspected to be dead. If this peer is alive, it checks every read against the store within MaxLag.
func (h *peerHealth) addWaiter(w *waiter, seq uint64, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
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

// hasChecked reports whether this node has looked for other nodes.
func (h *peerHealth) hasChecked() bool {
	select {
	case <-h.checked:
		return true
	default:
		return false
	}
}

// alone reports whether this node knows that there is no other node, so that there is no confirmation to wait for.
func (h *peerHealth) alone() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.hasChecked() && len(h.known) == 0 && len(h.unreachable) == 0
}

// hasWaiters reports whether a call of Confirm is waiting.
func (h *peerHealth) hasWaiters() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.waiters) > 0
}

// removeWaiter removes w after the wait. It returns the names of the nodes that have not confirmed.
func (h *peerHealth) removeWaiter(w *waiter) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiters = slices.DeleteFunc(h.waiters, func(other *waiter) bool { return other == w })
	names := make([]string, 0, len(w.pending)+len(w.silent))
	for _, sender := range append(w.pending, w.silent...) {
		names = append(names, sender.Node)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// stopWaitingFor makes all waiters stop waiting for a peer. The caller holds the lock.
func (h *peerHealth) stopWaitingFor(peer proto.Sender) {
	for _, w := range h.waiters {
		w.confirmed(peer)
	}
}
