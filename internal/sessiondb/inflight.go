package sessiondb

import (
	"math/rand/v2"
	"sync"
	"time"
)

// checkEvery is the keep-alive interval for the sessions of in-flight requests. It is well below the minimum idle
// timeout of one second.
const checkEvery = 500 * time.Millisecond

// inFlight tracks requests whose responses have not started and keeps their sessions alive, so that a request can
// outlast the idle timeout. Nearly all requests finish before the first check, so adding and removing are kept cheap.
// The zero value is ready to use.
type inFlight struct {
	parts [16]inFlightShard // requests pick a shard at random to reduce lock contention
}

type inFlightShard struct {
	mu      sync.Mutex // guards the fields below and the requests' list links
	first   *Current
	running bool // a check is scheduled

	_ [40]byte // padding against false sharing
}

// add starts to keep the session of c alive. The caller must hold c.mu.
func (u *inFlight) add(c *Current) {
	p := &u.parts[rand.IntN(len(u.parts))]
	c.part = p
	c.keepAlive(c.lastUse)
	p.mu.Lock()
	defer p.mu.Unlock()
	c.after = p.first
	if p.first != nil {
		p.first.before = c
	}
	p.first = c
	if !p.running {
		p.wait()
	}
}

func (c *Current) removeInFlight() {
	p := c.part
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.after != nil {
		c.after.before = c.before
	}
	if c.before != nil {
		c.before.after = c.after
	} else {
		p.first = c.after
	}
	c.before, c.after = nil, nil
}

// wait schedules the next check. The caller must hold p.mu.
func (p *inFlightShard) wait() {
	p.running = true
	time.AfterFunc(checkEvery, p.check)
}

func (p *inFlightShard) check() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := p.first; c != nil; c = c.after {
		// If c.mu is held, the request is saving or waiting for a lock. Skip it until the next check.
		if c.mu.TryLock() {
			if now := c.manager.records.Now(); c.spare == nil {
				c.keepAlive(now)
			} else if !c.preloaded && now.Sub(c.lastUse) >= checkEvery {
				c.preload()
			}
			c.mu.Unlock()
		}
	}
	p.running = false
	if p.first != nil {
		p.wait()
	}
}

// keepAlive touches the cookie's session if it is about to expire. The caller must hold c.mu.
func (c *Current) keepAlive(now time.Time) {
	if c.visited == nil || c.session != c.visited {
		return
	}
	c.lastUse = now
	entry := c.session.stored()
	if end, ok := entry.Value.deadline(); ok && end.Sub(now) < entry.Value.idle()/4+2*checkEvery {
		c.manager.touch(entry, now)
	}
}
