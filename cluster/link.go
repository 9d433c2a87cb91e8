package cluster

import (
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

// MaxLag is the staleness bound: how long this node stays in sync after a peer last proved that none of its
// notifications are missing. Once any live peer's proof is older, every read is validated against the store. See
// link.knownUntil.
const MaxLag = 3 * time.Second

// RepeatWithin is the time within which a node must repeat a notification that warns of a future change, such as
// proto.Unsettled. A staleness barrier covers only past changes, so it cannot make up for the loss of such a warning.
const RepeatWithin = 600 * time.Millisecond

const (
	// Once a link's knownUntil is older than pollAfter, the peer is polled for a heartbeat every pollEvery.
	pollAfter = 2 * time.Second
	pollEvery = 100 * time.Millisecond
	// quietCheckEvery replaces pollEvery and stallCheckEvery as the interval of their checks while nothing can be due.
	quietCheckEvery = 250 * time.Millisecond
	// A peer whose reply is overdue by suspectAfter is suspected dead, and Confirm does not wait for it.
	suspectAfter = 500 * time.Millisecond
	// A peer that has made no progress for silentAfter is considered failed, provided it has been polled for at least a
	// second. That keeps a node that was itself paused from declaring all its peers dead.
	silentAfter = 4 * time.Second

	// sentHeartbeats is the number of send times kept per peer, for matching echoes.
	sentHeartbeats = 32
	// maxOvertaken bounds heartbeat reordering. A heartbeat that arrives this long after the newest one supersedes it,
	// even if its Sent is lower.
	maxOvertaken = time.Second
)

// link is the heartbeat state between this node and one peer.
//
// Staleness is measured without comparing clocks. This node sends a heartbeat at time t. The peer's reply echoes it, so
// the reply was sent after t, behind everything that the peer published before t. The receiver has applied all of
// that or raised the staleness barrier, so knownUntil advances to t.
type link struct {
	since        time.Time // when the peer was first seen as a member
	knownUntil   time.Time // see above; zero if nothing is known yet
	requested    time.Time // when the peer was last polled
	pendingSince time.Time // time of the oldest outstanding poll; zero if none
	silent       time.Time // when the peer was marked as failed; zero if it is responsive
	lost         bool      // memberlist has removed the peer, but depart has not run yet
	// unechoedSince is like pendingSince, but an acknowledgement does not clear it; only an echo does. A peer can
	// acknowledge a batch although the connection to it is stalled, because watchLinks sends the number by UDP.
	unechoedSince time.Time
	// replaced is when another incarnation with the same node name was first seen, or zero. Usually this peer has
	// exited and memberlist has yet to notice, but two live nodes may share a name by mistake. A reply to a heartbeat
	// sent after replaced proves that the peer is alive.
	replaced time.Time

	sent       [sentHeartbeats]sentHeartbeat // ring of recent heartbeats to the peer
	nSent      int                           // total heartbeats sent
	lastSent   uint64                        // highest Sent received from the peer
	receivedAt time.Time
	// echoed is the arrival time of the latest heartbeat that this node has echoed. The peer sent it before then, so
	// this node's echoes keep the peer in sync until echoed + MaxLag at most. See Cluster.Settle.
	echoed time.Time

	// storeDownAt dates the peer's latest confirmation that it cannot read the store either, and is zero if there is
	// none. Like knownUntil, it is the time at which this node sent the heartbeat that the peer echoed.
	storeDownAt time.Time

	lostProbes    int       // consecutive probes that arrived by TCP but not by UDP; see Cluster.UDPBlocked
	expediteUntil time.Time // see Cluster.Expedite

	acked   uint64        // highest batch number acknowledged by the peer (cumulative)
	relayed uint64        // highest batch number whose notifications were relayed for the peer
	owed    uint64        // the peer gets no echo until it has acknowledged this batch
	rtt     time.Duration // last measured round-trip time; zero if none
	offset  time.Duration // how far the peer's clock is ahead of this node's clock

	measuredAt time.Time // when rtt and offset were measured
}

type sentHeartbeat struct {
	sent uint64 // the heartbeat's Sent field
	at   time.Time
}

// send records an outgoing heartbeat and returns its Sent value, which is unique among the recent ones. It increases,
// unless the clock has been set far back: the peer measures this node's clock by it, and must see that correction.
func (l *link) send(now time.Time) uint64 {
	last := l.sent[(l.nSent+sentHeartbeats-1)%sentHeartbeats].sent
	m := sentHeartbeat{uint64(now.UnixMicro()), now}
	if last < uint64(now.Add(clock.Tolerance).UnixMicro()) {
		m.sent = max(m.sent, last+1)
	}
	for slices.ContainsFunc(l.sent[:], func(old sentHeartbeat) bool { return old.sent == m.sent }) {
		m.sent++
	}
	l.sent[l.nSent%sentHeartbeats] = m
	l.nSent++
	return m.sent
}

// sentAt returns the send time of the echoed heartbeat.
func (l *link) sentAt(echo uint64) (time.Time, bool) {
	i := slices.IndexFunc(l.sent[:], func(m sentHeartbeat) bool { return m.sent == echo && echo != 0 })
	if i < 0 {
		return time.Time{}, false
	}
	return l.sent[i].at, true
}

// aliveAfter reports whether m proves that the peer was alive after mark, by echoing a heartbeat sent since then. It
// returns false if mark is zero.
func (l *link) aliveAfter(mark time.Time, m proto.Heartbeat) bool {
	sent, ok := l.sentAt(m.Echo)
	return !mark.IsZero() && ok && !sent.Before(mark)
}

// owesAck reports whether the peer has yet to acknowledge a batch that [Cluster.Settle] has waited for in vain.
func (l *link) owesAck() bool { return l.acked < l.owed }

// suspected reports whether the peer may be dead.
func (l *link) suspected(now time.Time) bool {
	return !l.silent.IsZero() || l.owesAck() || !l.pendingSince.IsZero() && now.Sub(l.pendingSince) >= suspectAfter
}

// fallsSilent reports whether the peer should now be marked as failed.
func (l *link) fallsSilent(now time.Time) bool {
	last := l.knownUntil
	if last.IsZero() {
		last = l.since
	}
	return l.silent.IsZero() && !l.unechoedSince.IsZero() && now.Sub(l.unechoedSince) >= time.Second &&
		clock.Elapsed(last, now) >= silentAfter
}

// onHeartbeat processes a heartbeat from the peer and reports whether it yielded an RTT sample.
func (l *link) onHeartbeat(m proto.Heartbeat, at time.Time) (measured bool) {
	// A newer heartbeat normally has a higher Sent, but the highest value seen may be bogus, so accept a lower one
	// after maxOvertaken.
	if m.Sent > l.lastSent || at.Sub(l.receivedAt) > maxOvertaken {
		l.lastSent, l.receivedAt = m.Sent, at
	}
	if m.Applied > l.acked { // an ack has no echo, but still shows that this node's messages reach the peer
		l.acked, l.pendingSince = m.Applied, time.Time{}
	}
	sent, ok := l.sentAt(m.Echo)
	if !ok {
		return false
	}
	if !sent.Before(l.pendingSince) {
		l.pendingSince = time.Time{}
	}
	if !sent.Before(l.unechoedSince) {
		l.unechoedSince = time.Time{}
	}
	l.knownUntil = later(l.knownUntil, sent)
	rtt := at.Sub(sent) - m.Held
	if rtt < 0 || m.Held > MaxLag {
		return false
	}
	l.rtt = rtt
	l.measuredAt = at
	// RFC 5905, section 8: theta = ((T2 - T1) + (T3 - T4)) / 2, with wall clocks.
	t2, t3 := int64(m.Sent)-m.Held.Microseconds(), int64(m.Sent)
	l.offset = time.Duration((t2-sent.UnixMicro())+(t3-at.UnixMicro())) * time.Microsecond / 2
	return true
}

// wants reports whether a poll is due.
func (l *link) wants(now time.Time) bool {
	if sincePoll := now.Sub(l.requested); 0 <= sincePoll && sincePoll < pollEvery {
		return false
	}
	return l.needsPolling(now)
}

// needsPolling reports whether the peer's regular heartbeats have failed to keep the link current.
func (l *link) needsPolling(now time.Time) bool {
	return l.knownUntil.IsZero() || !l.silent.IsZero() || clock.Elapsed(l.knownUntil, now) > pollAfter
}
