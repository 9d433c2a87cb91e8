package session

import (
	"math/rand/v2"
	"sync"
	"time"
)

// checkEvery is how often the node looks after the sessions of requests that are under way. It is well below the shortest idle
// limit, which is a second.
const checkEvery = 500 * time.Millisecond

// inFlight lists the requests whose answers have not begun. It keeps their sessions alive, so that a request can take longer than
// the idle timeout. Nearly all requests end before the first check, so adding and removing a request is cheap. The zero value is
// ready to use.
type inFlight struct {
	parts [16]inFlightShard // each request is in a random part, so that requests do not wait for one lock
}

type inFlightShard struct {
	mu      sync.Mutex // guards the fields below, and before and after of the requests
	first   *Current
	timer   *time.Timer // calls check; nil before the first request
	running bool        // timer is set

	_ [32]byte // fills a cache line, so that two processors do not share it
}

func (u *inFlight) add(c *Current) {
	p := &u.parts[rand.IntN(len(u.parts))]
	c.part = p
	c.keepAlive(c.lastUse)
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.after = p.first; p.first != nil {
		p.first.before = c
	}
	p.first = c
	if !p.running {
		p.wait()
	}
}

func (c *Current) removeInFlight() {
	p := c.part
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

// wait sets the timer for the next check. The caller holds p.mu.
func (p *inFlightShard) wait() {
	p.running = true
	if p.timer == nil {
		p.timer = time.AfterFunc(checkEvery, p.check)
	} else {
		p.timer.Reset(checkEvery)
	}
}

func (p *inFlightShard) check() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := p.first; c != nil; c = c.after {
		// If another goroutine holds c.mu, the request is saving or waits for a lock. Then the next check looks again.
		if c.mu.TryLock() {
			c.keepAlive(c.manager.records.Now())
			c.mu.Unlock()
		}
	}
	if p.running = false; p.first != nil {
		p.wait()
	}
}

// keepAlive records an access if the session of the cookie would soon end. The caller holds c.mu, or no other goroutine has c yet.
func (c *Current) keepAlive(now time.Time) {
	if c.visited == nil || c.session != c.visited {
		return
	}
	c.lastUse = now
	copy := c.session.stored()
	if end, ok := copy.Value.deadline(); ok && end.Sub(now) < copy.Value.idle()/4+2*checkEvery {
		c.manager.touch(copy.Value.key, copy, now)
	}
}
