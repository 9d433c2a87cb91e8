package cluster

import (
	"slices"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
)

// MaxLag is how long this node trusts its copies after a live peer has proved that no news is missing. If the last proof of
// any live peer is older, this node checks every read against the store. See link.knownUntil.
const MaxLag = 3 * time.Second

const (
	// If knownUntil of a link is longer ago than pollAfter, this node asks the peer for a heartbeat. It repeats the request
	// every pollEvery. If knownUntil is longer ago than streamAfter, this node asks by TCP, because datagrams seem to be
	// lost.
	pollAfter   = 2 * time.Second
	pollEvery   = 100 * time.Millisecond
	streamAfter = 2500 * time.Millisecond
	// A peer that owes an answer for suspectAfter is suspected to be dead. No call of Confirm waits for it.
	suspectAfter = 500 * time.Millisecond
	// A peer that has shown nothing new for silentAfter counts as vanished, if it was asked for at least a second. The second
	// matters if this node itself was frozen: it must not take all others for dead.
	silentAfter = 4 * time.Second
	// introduceBy is how long a new peer may take to answer datagrams. After this time, this node asks the peer by TCP.
	introduceBy = 400 * time.Millisecond

	// sentHeartbeats is how many heartbeats to a peer this node remembers. It needs their times when the peer echoes them.
	sentHeartbeats = 32
	// maxOvertaken is how late an old heartbeat may arrive after a newer one. A heartbeat that arrives later than this
	// counts as the newest, even if its Sent is lower.
	maxOvertaken = time.Second
	// maxIncomplete limits the entries in link.incomplete.
	maxIncomplete = 16
)

// link is what this node knows about one peer, and what the peer knows about this node.
//
// Heartbeats alone show how old the knowledge is; the clocks of the two nodes are not compared. Example: this node sends a
// heartbeat at time t. The peer answers with its own heartbeat. The field Echo of the answer identifies this node's
// heartbeat. So the peer sent the answer after t. The answer also has the number of the peer's last batch. When all batches
// up to this number have arrived, this node knows everything that the peer published before t. Then knownUntil is t.
type link struct {
	since      time.Time // when this node first saw the peer as a member
	knownUntil time.Time // see above; zero if nothing is known yet
	requested  time.Time // when the peer was last asked for a heartbeat
	owes       time.Time // when the peer was first asked for the heartbeat that it has not answered yet; zero if it owes none
	silent     time.Time // since when the peer does not answer; zero if it answers. A silent peer counts as vanished
	lost       bool      // memberlist has removed the peer, but depart has not run yet
	// replaced is when this node first heard another boot of the same node name; zero if there is none. Usually this peer
	// has ended, and memberlist has not noticed it yet. But two live nodes may have the same name by mistake. If the peer
	// answers a heartbeat that was sent after replaced, the peer is still alive.
	replaced time.Time

	sent       [sentHeartbeats]sentHeartbeat // the last heartbeats to the peer
	nSent      int                           // how many heartbeats were sent in all
	lastSent   uint64                        // the highest value of the field Sent in the peer's heartbeats
	receivedAt time.Time
	incomplete []incompleteHeartbeat

	// storeDownAt is like knownUntil for the peer's confirmation that it cannot read the store; zero if there is none.
	storeDownAt time.Time

	acked  uint64        // the peer has received all batches of this node up to this number
	rtt    time.Duration // round-trip time of the last answered heartbeat; zero if there is none
	offset time.Duration // how far the peer's clock is ahead of this node's clock
}

type sentHeartbeat struct {
	sent uint64 // the field Sent of the heartbeat
	at   time.Time
}

// incompleteHeartbeat remembers a heartbeat from the peer until all batches that the peer had sent before it have arrived.
type incompleteHeartbeat struct {
	last       uint64
	knownUntil time.Time
}

// send returns the value of Sent for a heartbeat that is sent now. The value grows with each call, even if the clock
// stands still.
func (l *link) send(now time.Time) uint64 {
	last := l.sent[(l.nSent+sentHeartbeats-1)%sentHeartbeats].sent
	m := sentHeartbeat{max(uint64(now.UnixMicro()), last+1), now}
	l.sent[l.nSent%sentHeartbeats] = m
	l.nSent++
	return m.sent
}

// sentAt returns when this node sent the heartbeat that the peer echoes.
func (l *link) sentAt(echo uint64) (time.Time, bool) {
	i := slices.IndexFunc(l.sent[:], func(m sentHeartbeat) bool { return m.sent == echo && echo != 0 })
	if i < 0 {
		return time.Time{}, false
	}
	return l.sent[i].at, true
}

// revived reports whether a heartbeat proves that a replaced peer is still alive. The proof is an answer to a heartbeat
// that this node sent after the peer was marked as replaced.
func (l *link) revived(m proto.Heartbeat) bool {
	sent, ok := l.sentAt(m.Echo)
	return !l.replaced.IsZero() && ok && !sent.Before(l.replaced)
}

// respondsAgain reports whether a heartbeat proves that a silent peer is alive: it answers a heartbeat that this node sent after
// the peer fell silent.
func (l *link) respondsAgain(m proto.Heartbeat) bool {
	sent, ok := l.sentAt(m.Echo)
	return !l.silent.IsZero() && ok && !sent.Before(l.silent)
}

// suspected reports whether the peer may be dead.
func (l *link) suspected(now time.Time) bool {
	return !l.silent.IsZero() || !l.owes.IsZero() && now.Sub(l.owes) >= suspectAfter
}

// fallsSilent reports whether the peer has to count as vanished from now on.
func (l *link) fallsSilent(now time.Time) bool {
	last := l.knownUntil
	if last.IsZero() {
		last = l.since
	}
	return l.silent.IsZero() && !l.owes.IsZero() && now.Sub(l.owes) >= time.Second && clock.Elapsed(last, now) >= silentAfter
}

// onHeartbeat processes a heartbeat from the peer. It reports whether the heartbeat gave a new round-trip time.
func (l *link) onHeartbeat(m proto.Heartbeat, at time.Time) (measured bool) {
	// Normally, only a heartbeat with a higher Sent is newer. But the highest Sent may have been wrong. So after
	// maxOvertaken, accept a lower Sent too.
	if m.Sent > l.lastSent || at.Sub(l.receivedAt) > maxOvertaken {
		l.lastSent, l.receivedAt = m.Sent, at
	}
	if m.Applied > l.acked { // a confirmation has no echo, but it also shows that the peer hears this node
		l.acked, l.owes = m.Applied, time.Time{}
	}
	sent, ok := l.sentAt(m.Echo)
	if !ok {
		return false
	}
	if !sent.Before(l.owes) {
		l.owes = time.Time{}
	}
	if len(l.incomplete) < maxIncomplete {
		l.incomplete = append(l.incomplete, incompleteHeartbeat{m.Last, sent})
	}
	rtt := at.Sub(sent) - m.Held
	if rtt < 0 || m.Held > MaxLag {
		return false
	}
	l.rtt = rtt
	// RFC 5905, section 8: theta = ((T2 - T1) + (T3 - T4)) / 2, with wall clocks.
	t2, t3 := int64(m.Sent)-m.Held.Microseconds(), int64(m.Sent)
	l.offset = time.Duration((t2-sent.UnixMicro())+(t3-at.UnixMicro())) * time.Microsecond / 2
	return true
}

// progress updates knownUntil. contiguous is the number up to which all batches of the peer have arrived.
func (l *link) progress(contiguous uint64) {
	l.incomplete = slices.DeleteFunc(l.incomplete, func(c incompleteHeartbeat) bool {
		if c.last > contiguous {
			return false
		}
		if c.knownUntil.After(l.knownUntil) {
			l.knownUntil = c.knownUntil
		}
		return true
	})
}

// wants reports whether to ask the peer for a heartbeat now, and by which path. NoReply means: do not ask.
func (l *link) wants(now time.Time) proto.ReplyPath {
	old, stream := clock.Elapsed(l.knownUntil, now) > pollAfter, clock.Elapsed(l.knownUntil, now) > streamAfter
	if l.knownUntil.IsZero() {
		old, stream = true, clock.Elapsed(l.since, now) > introduceBy
	}
	switch {
	case !old || now.Sub(l.requested) < pollEvery && now.Sub(l.requested) >= 0:
		return proto.NoReply
	case stream:
		return proto.ReplyStream
	default:
		return proto.ReplyDatagram
	}
}
