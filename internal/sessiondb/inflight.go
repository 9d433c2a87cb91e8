package sessiondb

import (
	"math/rand/v2"
	"sync"
	"time"
)

// TickEvery is the keep-alive interval for the sessions of in-flight requests. It is well below the minimum idle
// timeout of one second.
const TickEvery = 500 * time.Millisecond

// inFlight tracks requests whose responses have not started and keeps their sessions alive, so that a request can
// outlast the idle timeout. Nearly all requests finish before the first check, so adding and removing are kept cheap.
// The zero value is ready to use.
type inFlight struct {
	parts [16]inFlightShard // requests pick a shard at random to reduce lock contention
}

type inFlightShard struct {
	mu      sync.Mutex // guards the fields below and the requests' list links
	first   *Tracking
	running bool // a check is scheduled

	_ [40]byte // padding against false sharing
}

// Tracking is a request's entry in the in-flight list. The request provides it, which saves an allocation.
type Tracking struct {
	request       Callbacks
	part          *inFlightShard // its lock guards before and after
	before, after *Tracking
}

// Track calls r.Tick every [TickEvery] until t.Stop is called. It does nothing if t has been used before.
func (m *Manager) Track(r Callbacks, t *Tracking) {
	if t.part != nil {
		return
	}
	p := &m.inFlight.parts[rand.IntN(len(m.inFlight.parts))]
	t.part = p
	t.request = r
	p.mu.Lock()
	defer p.mu.Unlock()
	t.after = p.first
	if p.first != nil {
		p.first.before = t
	}
	p.first = t
	if !p.running {
		p.wait()
	}
}

// Stop removes the request from the list, if it was added. Call it at most once.
func (t *Tracking) Stop() {
	p := t.part
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.after != nil {
		t.after.before = t.before
	}
	if t.before != nil {
		t.before.after = t.after
	} else {
		p.first = t.after
	}
	t.before, t.after = nil, nil
}

// wait schedules the next check. The caller must hold p.mu.
func (p *inFlightShard) wait() {
	p.running = true
	time.AfterFunc(TickEvery, p.check)
}

func (p *inFlightShard) check() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := p.first; t != nil; t = t.after {
		t.request.Tick()
	}
	p.running = false
	if p.first != nil {
		p.wait()
	}
}
