package inflight

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/sessiondb/table"
)

// Request is an HTTP request that has a session. Package session implements it.
type Request interface {
	// Tick is called periodically while the request is tracked. It must not block.
	Tick()
}

// shard lists some of the requests whose responses have not started, so that they can outlast the idle timeout. Nearly
// all requests finish before the first check, so adding and removing are kept cheap.
type shard struct {
	mu      sync.Mutex // guards the fields below and the requests' list links
	first   *Tracking
	running bool // a check is scheduled

	_ [40]byte // padding against false sharing
}

// Tracking is a request's entry in the in-flight list. The request provides it, which saves an allocation.
type Tracking struct {
	request       Request
	part          *shard // its lock guards before and after
	before, after *Tracking

	ended atomic.Pointer[table.Entry] // the base whose ID KeepLatestAlive has found ended
}

// Track calls r.Tick every [table.TickEvery] until t.Stop is called. It does nothing if t has been used before.
func (k *Keeper) Track(r Request, t *Tracking) {
	if t.part != nil {
		return
	}
	p := &k.parts[rand.IntN(len(k.parts))]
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
func (p *shard) wait() {
	p.running = true
	time.AfterFunc(table.TickEvery, p.check)
}

func (p *shard) check() {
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
