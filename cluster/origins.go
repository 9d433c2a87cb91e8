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
	// maxOrigins is how many origins are remembered, including boots that have ended.
	maxOrigins = 512
	// maxNumber is higher than any batch number that a healthy node can reach. Messages with a higher number are refused.
	maxNumber = 1 << 56
	// maxBehind limits how far the number in a heartbeat may be below the highest known number. A small difference is
	// normal, because the origin sends batches while the heartbeat is on its way.
	maxBehind = 1 << 16
)

// origins tracks which batches have arrived from each origin. It does no I/O and has no clock.
type origins struct {
	self proto.Origin

	mu    sync.Mutex // guards all below
	known map[proto.Origin]*origin
	// check is when due must run next for a missing batch. It is zero if no batch is missing.
	check time.Time
}

type origin struct {
	numbers   tracker
	saidLeave bool // the origin has sent proto.Leave, and no batch after it
	departed  bool // the origin left, vanished, or was replaced by a later boot
	heard     time.Time

	since time.Time     // when this node noticed that the oldest missing batch is missing
	ask   time.Time     // when to ask for this batch next
	pause time.Duration // how long to wait between that request and the next one
	asked int           // how many requests were sent for this batch
}

// repair lists the batches to request from one origin.
type repair struct {
	of      proto.Origin
	missing []proto.Range
	count   uint64 // of the missing batches
	again   bool   // a request was sent before, without success
}

func newOrigins(self proto.Origin) *origins {
	return &origins{self: self, known: map[proto.Origin]*origin{}}
}

// is reports whether a condition holds for an origin. It reports false for an unknown origin.
func (o *origins) is(of proto.Origin, condition func(*origin) bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	or, ok := o.known[of]
	return ok && condition(or)
}

// has reports whether a batch has arrived before.
func (o *origins) has(from proto.Origin, seq uint64) bool {
	return o.is(from, func(or *origin) bool { return or.numbers.has(seq) })
}

// batch notes that a batch has arrived. first is true if this is the first message from the origin. The caller must then
// raise the fence.
func (o *origins) batch(from proto.Origin, seq uint64, at time.Time) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	or, first := o.hear(from, seq, at)
	if first {
		return true
	}
	or.saidLeave = or.saidLeave && seq <= or.numbers.top
	or.numbers.observe(seq, at)
	o.schedule(or)
	return false
}

// setHighWater notes that an origin has used all numbers up to last. first has the same meaning as in batch.
func (o *origins) setHighWater(from proto.Origin, last uint64, at time.Time) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.setHighWaterLocked(from, last, at)
}

func (o *origins) setHighWaterLocked(from proto.Origin, last uint64, at time.Time) (first bool) {
	or, first := o.hear(from, last, at)
	if or.numbers.top > maxBehind && last < or.numbers.top-maxBehind {
		// The number is far too low. Either this heartbeat is wrong, or an earlier message had a number that the origin has
		// never used. A faulty node may have sent it in the origin's name. So start again from the number in this heartbeat,
		// and raise the fence.
		or.numbers, first = trackerFrom(last), true
	}
	or.saidLeave = or.saidLeave && last <= or.numbers.top
	or.numbers.setHighWater(last, at)
	o.schedule(or)
	return first
}

// leave notes that an origin leaves, and that last is its last number. first has the same meaning as in batch.
func (o *origins) leave(from proto.Origin, last uint64, at time.Time) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	first = o.setHighWaterLocked(from, last, at)
	or := o.known[from]
	// If a batch with a higher number has arrived, the origin is still active and has not left.
	or.saidLeave = last >= or.numbers.top
	return first
}

// contiguous returns the highest number up to which no batch of an origin is missing. It returns 0 for an unknown origin.
func (o *origins) contiguous(of proto.Origin) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if or, ok := o.known[of]; ok {
		return or.numbers.contiguous()
	}
	return 0
}

// misses reports whether a batch in the range is missing.
func (o *origins) misses(of proto.Origin, r proto.Range) bool {
	return o.is(of, func(or *origin) bool {
		return slices.ContainsFunc(or.numbers.gaps, func(g gap) bool { return g.first <= r.Last && r.First <= g.last })
	})
}

// wasAsked reports whether the batch is still missing and this node has already asked the origin for missing batches. If
// the batch arrives now, it counts as repaired.
func (o *origins) wasAsked(of proto.Origin, seq uint64) bool {
	return o.is(of, func(or *origin) bool { return or.asked > 0 && seq <= or.numbers.top && !or.numbers.has(seq) })
}

// leftSince reports whether an origin has left on purpose and its last message arrived after the given time.
func (o *origins) leftSince(of proto.Origin, at time.Time) bool {
	return o.is(of, func(or *origin) bool { return or.saidLeave && !or.heard.Before(at) })
}

// left reports whether an origin has left on purpose.
func (o *origins) left(of proto.Origin) bool {
	return o.is(of, func(or *origin) bool { return or.saidLeave })
}

// departed reports whether an origin has left, vanished, or been replaced by a later boot.
func (o *origins) departed(of proto.Origin) bool {
	return o.is(of, func(or *origin) bool { return or.departed })
}

// replacesFailed reports whether another incarnation of the same node has ended without announcing its departure.
func (o *origins) replacesFailed(from proto.Origin) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for other, or := range o.known {
		if other.Node == from.Node && other != from && !or.saidLeave {
			return true
		}
	}
	return false
}

// depart notes that an origin has ended. The origin can no longer send missing batches again. So if batches are still
// missing after the grace, due reports giveUp.
func (o *origins) depart(from proto.Origin) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if or, ok := o.known[from]; ok {
		or.departed = true
	}
}

// due returns the batches to request now. It reports giveUp if a batch has been missing for too long, if too many are
// missing, or if the origin has ended and cannot answer. The caller must then raise the fence.
func (o *origins) due(now time.Time) (ask []repair, giveUp bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.check.IsZero() || now.Before(o.check) {
		return nil, false
	}
	o.check = time.Time{}
	for from, or := range o.known {
		switch {
		case len(or.numbers.gaps) == 0:
			continue
		case or.numbers.hopeless(), now.Sub(or.since) >= repairWithin, or.departed && now.Sub(or.since) >= grace:
			return nil, true
		case !now.Before(or.ask):
			ask = append(ask, repair{from, or.numbers.missing(), or.numbers.count(), or.asked > 0})
			or.ask = now.Add(or.pause)
			or.pause += or.pause / 2
			or.asked++
		}
		o.schedule(or)
	}
	return ask, false
}

// next returns when to call due next. It reports false if no batch is missing.
func (o *origins) next() (time.Time, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.check, !o.check.IsZero()
}

// closeGaps stops waiting for all missing batches of all origins. Call it after raising the fence, which covers these
// batches. It returns the number of gaps.
func (o *origins) closeGaps() (gaps int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, or := range o.known {
		gaps += or.numbers.closeGaps()
		or.since = time.Time{}
	}
	o.check = time.Time{}
	return gaps
}

// schedule makes sure that due runs in time for the missing batches of this origin.
func (o *origins) schedule(or *origin) {
	if len(or.numbers.gaps) == 0 {
		or.since = time.Time{}
		return
	}
	if since := or.numbers.gaps[0].since; !since.Equal(or.since) {
		or.since, or.ask, or.pause, or.asked = since, since.Add(grace), 2*grace, 0
	}
	at := or.ask
	if giveUp := or.since.Add(repairWithin); giveUp.Before(at) {
		at = giveUp
	}
	if or.numbers.hopeless() {
		at = or.since
	}
	if o.check.IsZero() || at.Before(o.check) {
		o.check = at
	}
}

// hear returns the state of an origin, and creates it if the origin is new. A new origin starts at the number baseline:
// earlier batches do not count as missing. Earlier boots of the same node are marked as ended.
func (o *origins) hear(from proto.Origin, baseline uint64, at time.Time) (or *origin, first bool) {
	or, ok := o.known[from]
	if !ok {
		for other, earlier := range o.known {
			if other.Node == from.Node {
				earlier.departed = true
			}
		}
		if len(o.known) >= maxOrigins {
			o.forgetOne()
		}
		or = &origin{numbers: trackerFrom(baseline)}
		o.known[from] = or
	}
	or.departed = false
	or.heard = at
	return or, !ok
}

// forgetOne removes one origin to make room. It prefers origins that have ended, and of these the one that has been silent
// for the longest time.
func (o *origins) forgetOne() {
	var least proto.Origin
	var found *origin
	for from, or := range o.known {
		if found == nil || or.departed && !found.departed ||
			or.departed == found.departed && or.heard.Before(found.heard) {
			least, found = from, or
		}
	}
	delete(o.known, least)
}
