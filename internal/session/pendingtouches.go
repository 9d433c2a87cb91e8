package session

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// maxPendingTouches limits the last accesses that are kept for a later write. Further accesses are dropped: such a session
	// may expire early if no request reads it again.
	maxPendingTouches = 1 << 16
	// flushTimeout limits the last attempt to write the pending accesses when the manager closes.
	flushTimeout = 2 * time.Second
)

// pendingTouches are the last accesses to sessions that could not be written yet. The zero value is ready to use.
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

// flush tries once more to write the pending last accesses. It gives up at the first error.
func (m *Manager) flush() error {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	for key, at := range m.pendingTouches.all() {
		if err := m.of(key).writeLateTouch(ctx, key, at); err != nil {
			return fmt.Errorf("%d sessions may expire early, because their last access could not be written: %w", len(m.pendingTouches.all()), err)
		}
	}
	return nil
}

// writeLateTouch writes an access that could not be written before, unless the store has a later one or the session has ended.
func (m *Manager) writeLateTouch(ctx context.Context, key proto.Key, at time.Time) error {
	copy, err := m.get(ctx, key, m.latest())
	if err == nil {
		if unclaim, due := copy.Value.claimTouch(at); due {
			return m.writeTouch(ctx, key, copy, unclaim, at)
		}
	} else if !errors.Is(err, ErrNotFound) {
		return err
	}
	m.pendingTouches.remove(key)
	return nil
}
