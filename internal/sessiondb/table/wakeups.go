package table

import (
	"sync"

	"klatch/proto"
)

// Wakeups routes invalidations to those who wait for a change of a session. A wakeup only makes them check it early.
// The zero value is ready to use.
//
// The event log would serve too, but it buffers events for each subscriber, and offers each event to all of them.
type Wakeups struct {
	mu    sync.Mutex // guards byKey
	byKey map[proto.Key]map[chan<- struct{}]bool
}

// Add signals woken, without blocking, whenever the record at one of the keys may have changed.
func (w *Wakeups) Add(keys []proto.Key, woken chan<- struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey == nil {
		w.byKey = map[proto.Key]map[chan<- struct{}]bool{}
	}
	for _, key := range keys {
		if w.byKey[key] == nil {
			w.byKey[key] = map[chan<- struct{}]bool{}
		}
		w.byKey[key][woken] = true
	}
}

// Remove undoes Add.
func (w *Wakeups) Remove(keys []proto.Key, woken chan<- struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range keys {
		delete(w.byKey[key], woken)
		if len(w.byKey[key]) == 0 {
			delete(w.byKey, key)
		}
	}
}

// Wake wakes those who wait for a session, a user or an epoch. Call it after the near cache has been updated.
func (w *Wakeups) Wake(key proto.Key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for woken := range w.byKey[key] {
		select {
		case woken <- struct{}{}:
		default:
		}
	}
}
