package cluster

import (
	"sync"
	"time"

	"klatch/proto"
)

const (
	// maxSenders caps the senders tracked, including past incarnations.
	maxSenders = 512
	// maxBehind bounds how far a message's batch number may trail the highest one seen. A small lag is normal, because
	// a connection that was replaced may still deliver.
	maxBehind = 1 << 16
)

// senders tracks the batches received from each sender. It does no I/O and reads no clock.
type senders struct {
	mu    sync.Mutex // guards known
	known map[proto.Sender]*sender
}

type sender struct {
	applied   uint64 // see senders.advance
	sentLeave bool   // sent proto.Leave, and no batch since
	departed  bool   // left, failed, or was replaced by a later incarnation
	lastSeen  time.Time
}

func newSenders() *senders { return &senders{known: map[proto.Sender]*sender{}} }

// is reports whether a sender is known and satisfies condition.
func (o *senders) is(of proto.Sender, condition func(*sender) bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	state, ok := o.known[of]
	return ok && condition(state)
}

// knows reports whether any message has arrived from a sender.
func (o *senders) knows(from proto.Sender) bool {
	return o.is(from, func(*sender) bool { return true })
}

// misses reports whether any of a known sender's batches up to last may be missing. That includes an implausibly low
// number: an earlier message, perhaps forged by a faulty node, then had a number that the sender never used.
func (o *senders) misses(from proto.Sender, last uint64) bool {
	return o.is(from, func(state *sender) bool { return state.misses(last) })
}

func (s *sender) misses(last uint64) bool { return last > s.applied || s.applied-last > maxBehind }

// advance records that a sender's batches up to last are applied or covered by a staleness barrier. leaving is set if
// last is the number of a proto.Leave.
func (o *senders) advance(from proto.Sender, last uint64, leaving bool, at time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if state := o.touch(from, at); state.misses(last) {
		state.applied = last
		state.sentLeave = leaving
	}
}

// applied returns the number to acknowledge to a sender, or 0 if the sender is unknown.
func (o *senders) applied(of proto.Sender) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if state, ok := o.known[of]; ok {
		return state.applied
	}
	return 0
}

// leftSince reports whether a sender left gracefully, with its last message arriving at or after the given time.
func (o *senders) leftSince(of proto.Sender, at time.Time) bool {
	return o.is(of, func(state *sender) bool { return state.sentLeave && !state.lastSeen.Before(at) })
}

// left reports whether a sender left gracefully.
func (o *senders) left(of proto.Sender) bool { return o.leftSince(of, time.Time{}) }

// departed reports whether a sender has left, failed, or been replaced by a later incarnation.
func (o *senders) departed(of proto.Sender) bool {
	return o.is(of, func(state *sender) bool { return state.departed })
}

// replacesFailed reports whether another incarnation of the same node has ended without announcing its departure.
func (o *senders) replacesFailed(from proto.Sender) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for other, state := range o.known {
		if other.Node == from.Node && other != from && !state.sentLeave {
			return true
		}
	}
	return false
}

// depart records that a sender is gone.
func (o *senders) depart(from proto.Sender) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if state, ok := o.known[from]; ok {
		state.departed = true
	}
}

// touch returns a sender's state, creating it if needed. The node's previous incarnations then count as departed.
func (o *senders) touch(from proto.Sender, at time.Time) *sender {
	state, ok := o.known[from]
	if !ok {
		for other, previous := range o.known {
			if other.Node == from.Node {
				previous.departed = true
			}
		}
		if len(o.known) >= maxSenders {
			o.evictOne()
		}
		state = &sender{}
		o.known[from] = state
	}
	state.departed = false
	state.lastSeen = at
	return state
}

// evictOne evicts the least recently seen sender, preferring departed ones.
func (o *senders) evictOne() {
	var least proto.Sender
	var found *sender
	for from, state := range o.known {
		if found == nil || state.departed && !found.departed ||
			state.departed == found.departed && state.lastSeen.Before(found.lastSeen) {
			least, found = from, state
		}
	}
	delete(o.known, least)
}
