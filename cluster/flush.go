package cluster

import (
	"runtime"
	"time"

	"klatch/proto"
)

const (
	// maxBurst is the number of batches that Flush may send in a row, whatever the rate limit.
	maxBurst = 16
	// frameEvery limits expedited batches to 4000 frames per second, counted over all peers.
	frameEvery = 250 * time.Microsecond
	// expediteFor is how long a request to expedite batches lasts after the last call of Expedite.
	expediteFor = time.Minute
	// maxGathered is the queue length at which gather stops.
	maxGathered = 32
)

// Flush waits until everything published so far has been handed to the network. It does not wait for the peers,
// or for a connection that is congested or not open. Concurrent calls share a batch.
//
// Flush is rate limited, to 4000 frames per second while a peer requests it (see [Cluster.Expedite]), and to 50
// batches per second otherwise. Over the limit it returns at once, and the batch follows within 20 ms.
func (c *Cluster) Flush() {
	if sent := c.broadcaster.flush(); sent != nil {
		select {
		case <-sent:
		case <-c.stopWorkers:
		}
	}
}

// Expedite raises a peer's rate limit for [Cluster.Flush] for a minute. Call it whenever one of the peer's
// writes supersedes an entry in this node's cache. With sticky load balancing that does not happen, and the peer saves
// the frames. Expedite never blocks.
func (c *Cluster) Expedite(peer proto.Sender) {
	now := c.now()
	c.catchUpUntil.Store(now.Add(expediteFor).UnixNano())
	if c.health.expedite(peer, now) {
		c.broadcaster.queueHeartbeat(peer)
	}
}

// expedite makes the heartbeats to peer carry proto.Heartbeat.Expedite, and reports whether they did not before.
func (h *peerHealth) expedite(peer proto.Sender, now time.Time) (began bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	if link == nil {
		return false
	}
	began = !now.Before(link.expediteUntil)
	link.expediteUntil = now.Add(expediteFor)
	return began
}

// flushLimit is the token bucket that limits Flush. One token pays for sending the queue once.
type flushLimit struct {
	tokens         float64
	refilled       time.Time
	expeditedUntil time.Time // when the last request from a peer lapses
}

// interval returns the time in which the bucket gains a token.
func (l *flushLimit) interval(now time.Time, peers int) time.Duration {
	if now.Before(l.expeditedUntil) {
		return min(time.Duration(max(peers, 1))*frameEvery, linger)
	}
	return linger
}

func (l *flushLimit) refill(now time.Time, peers int) {
	elapsed := max(now.Sub(l.refilled), 0)
	l.tokens = min(l.tokens+float64(elapsed)/float64(l.interval(now, peers)), maxBurst)
	l.refilled = now
}

// allows reports whether there is a token.
func (l *flushLimit) allows(now time.Time, peers int) bool {
	l.refill(now, peers)
	return l.tokens >= 1
}

// spend takes a token, or empties the bucket if it holds less than one. Urgent batches use up tokens, but are sent even
// if there are none.
func (l *flushLimit) spend(now time.Time, peers int) {
	l.refill(now, peers)
	l.tokens = max(l.tokens-1, 0)
}

// flush requests a round. It returns a channel that is closed after it, or nil if the caller should not wait.
func (s *broadcaster) flush() <-chan struct{} {
	peers := len(s.members.live())
	if peers == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch now := s.now(); {
	case s.flushed != nil:
	case s.limit.allows(now, peers):
		s.flushed = make(chan struct{})
		s.urgent = true
		signal(s.wake)
	case !s.overdue && len(s.queue) > 0:
		s.overdue = true
		if s.limit.interval(now, peers) < linger { // otherwise the timer for linger fires soon enough
			signal(s.wake)
		}
	}
	return s.flushed
}

// expedite handles a peer's request to raise the rate limit. The request lasts only for MaxLag, because the peer
// repeats it in every heartbeat.
func (s *broadcaster) expedite(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit.expeditedUntil = now.Add(MaxLag)
	if s.overdue {
		signal(s.wake)
	}
}

// gather yields the CPU while writers are waiting for the queue and it keeps growing. The store acknowledges the writes
// of a group commit together, so their notifications then share a batch.
func (s *broadcaster) gather() {
	for before := 0; ; runtime.Gosched() {
		s.mu.Lock()
		queued, awaited := len(s.queue), s.flushed != nil || len(s.waiters) > 0
		s.mu.Unlock()
		if !awaited || queued == before || queued >= maxGathered {
			return
		}
		before = queued
	}
}
