package liveness

import (
	"slices"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	// jumpSettles is how long after a jump of this node's clock a measurement may still date from before the jump.
	jumpSettles = 5 * time.Second
	// doubtLasts is how long a node that was ahead of all its peers still goes by their clocks once they are gone.
	doubtLasts = time.Minute
)

// Clocks compares this node's wall clock with those of the live, registered nodes, and keeps a [clock.Skew] up to date.
// It is safe for concurrent use.
//
// Heartbeats measure a peer's clock to within milliseconds. Without them, the time in the peer's liveness record does
// so to within seconds. The cluster's time is the median, so one wrong clock among three troubles only its own node. An
// even number of clocks has two medians, and either may be right.
type Clocks struct {
	skew       *clock.Skew
	heartbeats func() map[proto.Sender]time.Duration

	mu        sync.Mutex // guards the fields below
	peers     map[proto.Sender]peerClock
	lastCheck time.Time // when the last successful check of the monitor began; zero before the first
	base      time.Time // the clock.Skew.Base to which the offsets refer
	jumped    time.Time // when this node's clock last jumped, by the monotonic clock

	alone clock.Observed[bool] // whether the checks find no live peer, and since when
}

// peerClock is what a node knows about the clock of a peer.
type peerClock struct {
	offset time.Duration // how far it is ahead of this node's
	// measured is false while offset is only a lower bound. A record that seems two hours old may come from a peer
	// whose clock is two hours behind, or from one that has died. Only a renewal can tell.
	measured bool
	renewed  time.Time // the time in its record; zero if that has not been read
}

// NewClocks returns a comparison for Options.Clocks, and marks skew as unknown until the monitor's first check.
// heartbeats returns how far ahead the clocks of the connected peers are.
func NewClocks(skew *clock.Skew, heartbeats func() map[proto.Sender]time.Duration) *Clocks {
	skew.Set(&clock.Offsets{Unknown: true})
	return &Clocks{skew: skew, heartbeats: heartbeats}
}

// Compare updates the skew from the latest heartbeats. It returns how far the two medians of the measured clocks are
// ahead of this node's, each zero if it is within clock.Tolerance.
func (c *Clocks) Compare() (low, high time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastCheck.IsZero() {
		return 0, 0
	}
	var heartbeats map[proto.Sender]time.Duration
	if c.followJump() {
		heartbeats = c.heartbeats()
	}
	var measured, bounds []time.Duration
	for sender, peer := range c.peers {
		if offset, ok := heartbeats[sender]; ok {
			peer = peerClock{offset: offset, measured: true}
			c.peers[sender] = peer
		}
		if peer.measured {
			measured = append(measured, peer.offset)
		} else if !peer.renewed.IsZero() {
			bounds = append(bounds, peer.offset)
		}
	}
	low, high = medians(append([]time.Duration{0}, measured...)) // with this node's own clock
	switch {
	case len(measured) > 0:
		offsets := clock.Offsets{Shared: high, Base: c.base}
		offsets.Low, offsets.High = medians(measured)
		c.skew.Set(&offsets)
	case len(bounds) > 0:
		slowest := slices.Min(bounds)
		c.skew.Set(&clock.Offsets{Low: slowest, High: slowest, Base: c.base})
	default:
		c.skew.Set(nil)
	}
	return clock.Significant(low), clock.Significant(high)
}

// medians sorts all, which must not be empty, and returns its lower and upper median.
func medians(all []time.Duration) (low, high time.Duration) {
	slices.Sort(all)
	return all[(len(all)-1)/2], all[len(all)/2]
}

// followJump corrects the offsets if this node's clock has jumped, and reports whether new measurements are usable.
// The caller holds mu.
func (c *Clocks) followJump() (settled bool) {
	base := c.skew.Base()
	jump := clock.Significant(base.Sub(c.base))
	c.base = base
	if jump != 0 && len(c.peers) > 0 {
		c.jumped = time.Now()
		for sender, peer := range c.peers {
			peer.offset -= jump
			c.peers[sender] = peer
		}
	}
	return time.Since(c.jumped) >= jumpSettles
}

// needsRecord reports whether only the record of a member can tell the time of its clock.
func (c *Clocks) needsRecord(member proto.Sender) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.peers[member].measured {
		return false
	}
	_, connected := c.heartbeats()[member]
	return !connected
}

// observe takes the result of a check that ran from began to ended. renewals has every live peer, with the time in its
// record if the check has read that.
func (c *Clocks) observe(began, ended time.Time, renewals map[proto.Sender]time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	settled := c.followJump()
	peers := make(map[proto.Sender]peerClock, len(renewals))
	for sender, renewed := range renewals {
		peer, known := c.peers[sender]
		if !settled {
			peer.renewed = time.Time{}
		} else if !renewed.IsZero() && !renewed.Equal(peer.renewed) {
			var after time.Time
			if !known || !peer.renewed.IsZero() { // the last check would have found this record
				after = c.lastCheck
			}
			peer = peer.withRecord(renewed, after, ended)
		}
		peers[sender] = peer
	}
	c.lastCheck = began
	// The peers may only be restarting, or their records may have expired during a store outage. A node that is two
	// hours ahead would use that moment to delete every session that it reads.
	alone := len(peers) == 0
	if age := c.alone.Age(alone, began); alone && age < doubtLasts && c.aheadOfAll() {
		return
	}
	c.peers = peers
}

// aheadOfAll reports whether the clock of each known peer was measured to be behind this node's. The caller holds mu.
func (c *Clocks) aheadOfAll() bool {
	for _, peer := range c.peers {
		if !peer.measured || peer.offset >= -clock.Tolerance {
			return false
		}
	}
	return true
}

// withRecord returns what is known after reading a record that the peer has renewed at the given time, by its clock. By
// this node's clock, the record reached the store between after, which is zero if unknown, and before.
func (p peerClock) withRecord(renewed, after, before time.Time) peerClock {
	atLeast := renewed.Sub(before)
	switch {
	case after.IsZero() && p.measured: // a record of unknown age says less than the last heartbeat
		return peerClock{p.offset, true, renewed}
	case atLeast > clock.Tolerance: // the peer is ahead, and its clock has gone on since the renewal
		return peerClock{atLeast + min(before.Sub(after), renewInterval+checkInterval), true, renewed}
	case after.IsZero():
		return peerClock{atLeast, false, renewed}
	case renewed.Add(storeTimeout).Before(after): // no write takes that long, so the peer is behind
		return peerClock{atLeast, true, renewed}
	}
	return peerClock{0, true, renewed}
}
