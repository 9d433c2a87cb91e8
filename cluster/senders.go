package cluster

import (
	"sync"
	"time"

	"klatch/proto"
)

const (
	// grace is how long to wait before requesting a missing batch, which may merely be reordered. Up to seven requests
	// follow, with the delay growing by 50% each time.
	grace = 10 * time.Millisecond
	// repairWithin is how long a batch may be missing before the staleness barrier is raised.
	repairWithin = 500 * time.Millisecond
	// maxSenders caps the senders tracked, including past incarnations.
	maxSenders = 512
	// maxNumber exceeds any batch number a healthy node can reach. Messages with a higher number are rejected.
	maxNumber = 1 << 56
	// maxBehind bounds how far a heartbeat's batch number may trail the highest one seen. A small lag is normal,
	// because batches can overtake a heartbeat.
	maxBehind = 1 << 16
)

// senders tracks the batches received from each sender. It does no I/O and reads no clock.
type senders struct {
	mu    sync.Mutex // guards the fields below
	known map[proto.Sender]*sender
	// check is the time of the next call to the due method, or zero if no batch is missing.
	check time.Time
}

type sender struct {
	numbers   tracker
	sentLeave bool // sent proto.Leave, and no batch since
	departed  bool // left, failed, or was replaced by a later incarnation
	lastSeen  time.Time

	since     time.Time     // when the oldest gap was detected
	request   time.Time     // when to request it next
	pause     time.Duration // backoff after that request
	requested int           // requests sent for it so far
}

// repair lists the batches to request from one sender.
type repair struct {
	of      proto.Sender
	missing []proto.Range
	count   uint64 // number of missing batches
	again   bool   // this is a retry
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

// has reports whether a batch has already been received.
func (o *senders) has(from proto.Sender, seq uint64) bool {
	return o.is(from, func(state *sender) bool { return state.numbers.has(seq) })
}

// batch records a received batch. If first is true, this is the sender's first message, and the caller must raise the
// staleness barrier unless no notification can have been missed.
func (o *senders) batch(from proto.Sender, seq uint64, at time.Time) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	state, first := o.touch(from, seq, at)
	if first {
		return true
	}
	state.sentLeave = state.sentLeave && seq <= state.numbers.top
	state.numbers.observe(seq, at)
	o.schedule(state)
	return false
}

// setHighWater records that a sender has used all numbers up to last. first is as for batch.
func (o *senders) setHighWater(from proto.Sender, last uint64, at time.Time) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.setHighWaterLocked(from, last, at)
}

func (o *senders) setHighWaterLocked(from proto.Sender, last uint64, at time.Time) (first bool) {
	state, first := o.touch(from, last, at)
	if state.numbers.top > maxBehind && last < state.numbers.top-maxBehind {
		// The number is implausibly low. Either this heartbeat is wrong, or an earlier message, perhaps forged by a
		// faulty node, had a number that the sender never used. Resynchronize to this heartbeat and raise the barrier.
		state.numbers = trackerFrom(last)
		first = true
	}
	state.sentLeave = state.sentLeave && last <= state.numbers.top
	state.numbers.setHighWater(last, at)
	o.schedule(state)
	return first
}

// leave records that a sender is leaving, with last as its final batch number. first is as for batch.
func (o *senders) leave(from proto.Sender, last uint64, at time.Time) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	first = o.setHighWaterLocked(from, last, at)
	state := o.known[from]
	// A batch with a higher number means that the sender is still active.
	state.sentLeave = last >= state.numbers.top
	return first
}

// contiguous returns a sender's highest gap-free batch number, or 0 if the sender is unknown.
func (o *senders) contiguous(of proto.Sender) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if state, ok := o.known[of]; ok {
		return state.numbers.contiguous()
	}
	return 0
}

// misses reports whether a batch in the range is missing.
func (o *senders) misses(of proto.Sender, r proto.Range) bool {
	return o.is(of, func(state *sender) bool { return state.numbers.gapIn(r.First, r.Last) >= 0 })
}

// wasRequested reports whether the batch is missing and a repair has been requested, so that its arrival counts as a
// repair.
func (o *senders) wasRequested(of proto.Sender, seq uint64) bool {
	return o.is(of, func(state *sender) bool {
		return state.requested > 0 && seq <= state.numbers.top && !state.numbers.has(seq)
	})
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

// depart records that a sender is gone. It can no longer retransmit, so due gives up on any batch still missing after
// the grace period.
func (o *senders) depart(from proto.Sender) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if state, ok := o.known[from]; ok {
		state.departed = true
	}
}

// due returns the batches to request now. giveUp is true if a batch has been missing too long, too many are missing, or
// the sender is gone; the caller must then raise the staleness barrier.
func (o *senders) due(now time.Time) (request []repair, giveUp bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.check.IsZero() || now.Before(o.check) {
		return nil, false
	}
	o.check = time.Time{}
	for from, state := range o.known {
		switch {
		case len(state.numbers.gaps) == 0:
			continue
		case state.numbers.tooManyLost(), now.Sub(state.since) >= repairWithin,
			state.departed && now.Sub(state.since) >= grace:
			return nil, true
		case !now.Before(state.request):
			request = append(request, repair{from, state.numbers.missing(), state.numbers.count(), state.requested > 0})
			state.request = now.Add(state.pause)
			state.pause += state.pause / 2
			state.requested++
		}
		o.schedule(state)
	}
	return request, false
}

// next returns when due should next be called, or false if no batch is missing.
func (o *senders) next() (time.Time, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.check, !o.check.IsZero()
}

// closeGaps abandons the missing batches of all senders and returns the number of gaps. Call it after raising the
// staleness barrier, which covers them.
func (o *senders) closeGaps() (gaps int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, state := range o.known {
		gaps += state.numbers.closeGaps()
		state.since = time.Time{}
	}
	o.check = time.Time{}
	return gaps
}

// schedule ensures that due runs in time for this sender's gaps.
func (o *senders) schedule(state *sender) {
	if len(state.numbers.gaps) == 0 {
		state.since = time.Time{}
		return
	}
	if since := state.numbers.gaps[0].since; !since.Equal(state.since) {
		state.since = since
		state.request = since.Add(grace)
		state.pause = 2 * grace
		state.requested = 0
	}
	at := earlier(state.request, state.since.Add(repairWithin))
	if state.numbers.tooManyLost() {
		at = state.since
	}
	if o.check.IsZero() || at.Before(o.check) {
		o.check = at
	}
}

// touch returns a sender's state, creating it if needed. A new sender starts at baseline, so earlier batches are not
// considered missing, and the node's previous incarnations are marked as departed.
func (o *senders) touch(from proto.Sender, baseline uint64, at time.Time) (state *sender, first bool) {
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
		state = &sender{numbers: trackerFrom(baseline)}
		o.known[from] = state
	}
	state.departed = false
	state.lastSeen = at
	return state, !ok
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
