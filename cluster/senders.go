package cluster

import (
	"slices"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// grace is how long to wait for a missing batch before asking for it. The batch may only be late, because datagrams can
	// overtake each other. After the grace, the node asks the origin up to seven times. Each pause is 50 % longer than the
	// one before.
	grace = 10 * time.Millisecond
	// repairWithin is how long a batch may be missing before the node raises the fence.
	repairWithin = 500 * time.Millisecond
	// maxSenders is how many origins are remembered, including boots that have ended.
	maxSenders = 512
	// maxNumber is higher than any batch number that a healthy node can reach. Messages with a higher number are refused.
	maxNumber = 1 << 56
	// maxBehind limits how far the number in a heartbeat may be below the highest known number. A small difference is
	// normal, because the origin sends batches while the heartbeat is on its way.
	maxBehind = 1 << 16
)

// senders tracks which batches have arrived from each origin. It does no I/O and has no clock.
type senders struct {
	self proto.Sender

	mu    sync.Mutex // guards all below
	known map[proto.Sender]*sender
	// check is when due must run next for a missing batch. It is zero if no batch is missing.
	check time.Time
}

type sender struct {
	numbers   tracker
	sentLeave bool // the origin has sent proto.Leave, and no batch after it
	departed  bool // the origin left, vanished, or was replaced by a later boot
	lastSeen  time.Time

	since     time.Time     // when this node noticed that the oldest missing batch is missing
	request   time.Time     // when to ask for this batch next
	pause     time.Duration // how long to wait between that request and the next one
	requested int           // how many requests were sent for this batch
}

// repair lists the batches to request from one origin.
type repair struct {
	of      proto.Sender
	missing []proto.Range
	count   uint64 // of the missing batches
	again   bool   // a request was sent before, without success
}

func newSenders(self proto.Sender) *senders {
	return &senders{self: self, known: map[proto.Sender]*sender{}}
}

// is reports whether a condition holds for an origin. It reports false for an unknown origin.
func (o *senders) is(of proto.Sender, condition func(*sender) bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	state, ok := o.known[of]
	return ok && condition(state)
}

// has reports whether a batch has arrived before.
func (o *senders) has(from proto.Sender, seq uint64) bool {
	return o.is(from, func(state *sender) bool { return state.numbers.has(seq) })
}

// batch notes that a batch has arrived. first is true if this is the first message from the origin. The caller must then
// raise the fence.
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

// setHighWater notes that an origin has used all numbers up to last. first has the same meaning as in batch.
func (o *senders) setHighWater(from proto.Sender, last uint64, at time.Time) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.setHighWaterLocked(from, last, at)
}

func (o *senders) setHighWaterLocked(from proto.Sender, last uint64, at time.Time) (first bool) {
	state, first := o.touch(from, last, at)
	if state.numbers.top > maxBehind && last < state.numbers.top-maxBehind {
		// The number is far too low. Either this heartbeat is wrong, or an earlier message had a number that the origin has
		// never used. A faulty node may have sent it in the origin's name. So start again from the number in this heartbeat,
		// and raise the fence.
		state.numbers, first = trackerFrom(last), true
	}
	state.sentLeave = state.sentLeave && last <= state.numbers.top
	state.numbers.setHighWater(last, at)
	o.schedule(state)
	return first
}

// leave notes that an origin leaves, and that last is its last number. first has the same meaning as in batch.
func (o *senders) leave(from proto.Sender, last uint64, at time.Time) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	first = o.setHighWaterLocked(from, last, at)
	state := o.known[from]
	// If a batch with a higher number has arrived, the origin is still active and has not left.
	state.sentLeave = last >= state.numbers.top
	return first
}

// contiguous returns the highest number up to which no batch of an origin is missing. It returns 0 for an unknown origin.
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
	return o.is(of, func(state *sender) bool {
		return slices.ContainsFunc(state.numbers.gaps, func(g gap) bool { return g.first <= r.Last && r.First <= g.last })
	})
}

// wasRequested reports whether the batch is still missing and this node has already asked the origin for missing batches. If
// the batch arrives now, it counts as repaired.
func (o *senders) wasRequested(of proto.Sender, seq uint64) bool {
	return o.is(of, func(state *sender) bool {
		return state.requested > 0 && seq <= state.numbers.top && !state.numbers.has(seq)
	})
}

// leftSince reports whether an origin has left on purpose and its last message arrived after the given time.
func (o *senders) leftSince(of proto.Sender, at time.Time) bool {
	return o.is(of, func(state *sender) bool { return state.sentLeave && !state.lastSeen.Before(at) })
}

// left reports whether an origin has left on purpose.
func (o *senders) left(of proto.Sender) bool {
	return o.is(of, func(state *sender) bool { return state.sentLeave })
}

// departed reports whether an origin has left, vanished, or been replaced by a later boot.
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

// depart notes that an origin has ended. The origin can no longer send missing batches again. So if batches are still
// missing after the grace, due reports giveUp.
func (o *senders) depart(from proto.Sender) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if state, ok := o.known[from]; ok {
		state.departed = true
	}
}

// due returns the batches to request now. It reports giveUp if a batch has been missing for too long, if too many are
// missing, or if the origin has ended and cannot answer. The caller must then raise the fence.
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
		case state.numbers.hopeless(), now.Sub(state.since) >= repairWithin, state.departed && now.Sub(state.since) >= grace:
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

// next returns when to call due next. It reports false if no batch is missing.
func (o *senders) next() (time.Time, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.check, !o.check.IsZero()
}

// closeGaps stops waiting for all missing batches of all origins. Call it after raising the fence, which covers these
// batches. It returns the number of gaps.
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

// schedule makes sure that due runs in time for the missing batches of this origin.
func (o *senders) schedule(state *sender) {
	if len(state.numbers.gaps) == 0 {
		state.since = time.Time{}
		return
	}
	if since := state.numbers.gaps[0].since; !since.Equal(state.since) {
		state.since, state.request, state.pause, state.requested = since, since.Add(grace), 2*grace, 0
	}
	at := state.request
	if giveUp := state.since.Add(repairWithin); giveUp.Before(at) {
		at = giveUp
	}
	if state.numbers.hopeless() {
		at = state.since
	}
	if o.check.IsZero() || at.Before(o.check) {
		o.check = at
	}
}

// touch returns the state of an origin, and creates it if the origin is new. A new origin starts at the number baseline:
// earlier batches do not count as missing. Earlier boots of the same node are marked as ended.
func (o *senders) touch(from proto.Sender, baseline uint64, at time.Time) (state *sender, first bool) {
	state, ok := o.known[from]
	if !ok {
		for other, earlier := range o.known {
			if other.Node == from.Node {
				earlier.departed = true
			}
		}
		if len(o.known) >= maxSenders {
			o.forgetOne()
		}
		state = &sender{numbers: trackerFrom(baseline)}
		o.known[from] = state
	}
	state.departed = false
	state.lastSeen = at
	return state, !ok
}

// forgetOne removes one origin to make room. It prefers origins that have ended, and of these the one that has been silent
// for the longest time.
func (o *senders) forgetOne() {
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
