package sessiondb

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// maxPendingTouches limits the access times buffered for a retry. Further ones are dropped, so their sessions may
	// expire early unless they are read again.
	maxPendingTouches = 1 << 16
	// flushTimeout bounds the final flush of pending access times on Close.
	flushTimeout = 2 * time.Second
)

// pendingTouches buffers access times that could not be written yet. The zero value is ready to use.
type pendingTouches struct {
	mu sync.Mutex // guards at
	at map[proto.Key]time.Time
}

func (p *pendingTouches) add(key proto.Key, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at == nil {
		p.at = map[proto.Key]time.Time{}
	}
	if known, ok := p.at[key]; ok || len(p.at) < maxPendingTouches {
		p.at[key] = later(known, at)
	}
}

func (p *pendingTouches) remove(key proto.Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.at, key)
}

func (p *pendingTouches) all() map[proto.Key]time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.at)
}

// flush makes a final attempt to write the pending access times, stopping at the first error.
func (m *Manager) flush() error {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	for key, at := range m.pendingTouches.all() {
		if err := m.of(key).writeTouch(ctx, key, nil, nil, at); err != nil {
			return fmt.Errorf("%d sessions may expire early, because their last access could not be written: %w",
				len(m.pendingTouches.all()), err)
		}
	}
	return nil
}
