package cache

import (
	"context"
	"sync"
)

// slot is one call's share of MaxLoads. It is safe for concurrent use.
//
// A load may read other keys, as when a translation falls back to English. If such loads kept their slots while they
// waited, MaxLoads of them would leave none for the loads that they wait for. So the slot travels in the load's context,
// and is free for as long as the load waits for any cache.
type slot struct {
	slots chan struct{} // core.slots
	// retaking lets one goroutine of the load wait for a free slot. A second one could wait for the very slot that the
	// first has got.
	retaking chan struct{}

	mu    sync.Mutex // guards the fields below
	held  bool       // the slot has an element in slots
	waits int        // reads of the load that are waiting, on any of its goroutines
	ended bool       // the call no longer counts, although its context may still be in use
}

// heldSlot returns the slot for an element that the caller has added to slots.
func heldSlot(slots chan struct{}) *slot {
	return &slot{slots: slots, retaking: make(chan struct{}, 1), held: true}
}

// slotKey is the key of a *slot in the context of a load.
type slotKey struct{}

// whileWaiting frees the slot of the load that ctx belongs to, if any. Call resume at the end of the wait. It waits for
// a free slot, unless ctx ends first.
func whileWaiting(ctx context.Context) (resume func()) {
	s, _ := ctx.Value(slotKey{}).(*slot)
	if s == nil {
		return func() {}
	}
	s.update(func() { s.waits++ })
	return func() {
		s.update(func() { s.waits-- })
		s.retake(ctx)
	}
}

// retake waits for a free slot, if the call needs one.
func (s *slot) retake(ctx context.Context) {
	select {
	case s.retaking <- struct{}{}:
		defer func() { <-s.retaking }()
	case <-ctx.Done():
		return
	}
	if lacking := s.update(func() {}); !lacking {
		return
	}
	select {
	case s.slots <- struct{}{}:
		s.update(func() { s.held = true })
	case <-ctx.Done():
	}
}

// end frees the slot for good.
func (s *slot) end() { s.update(func() { s.ended = true }) }

// update makes a change, and frees the slot if the call no longer needs it. It reports whether the call needs a slot
// and has none.
func (s *slot) update(change func()) (lacking bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	needed := s.waits == 0 && !s.ended
	if s.held && !needed {
		<-s.slots
		s.held = false
	}
	return needed && !s.held
}
