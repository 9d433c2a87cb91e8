package clock

import (
	"cmp"
	"sync"
	"time"
)

// defaultLimit is the default of Deadlines.Limit.
const defaultLimit = 1 << 18

// Deadlines calls a function for each key at its deadline. The earliest deadline set for a key wins, so a deadline
// cannot be extended. Instead, the function must check whether the key has really expired, and call Set again if not.
// The zero value is ready to use. Deadlines is safe for concurrent use.
type Deadlines[K comparable] struct {
	// Limit is the maximum number of keys; Set ignores further ones. It must not change after the first Set.
	Limit int

	mu      sync.Mutex // guards the fields below
	set     map[K]deadline[K]
	yielded int // number of entries marked by Yield
	closed  bool
}

type deadline[K any] struct {
	at      time.Time
	timer   *time.Timer
	expired func(K)
	yielded bool
}

// Set schedules expired(key) for the time at, unless the key already has an earlier deadline. expired runs in its own
// goroutine and must return quickly.
func (d *Deadlines[K]) Set(key K, now, at time.Time, expired func(K)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.arm(key, now, at, expired)
}

// Advance moves the deadline of a key, if it has a later one, to the time at. Call it when the key may be gone.
func (d *Deadlines[K]) Advance(key K, now, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if known, ok := d.set[key]; ok {
		d.arm(key, now, at, known.expired)
	}
}

// arm implements Set. The caller must hold d.mu.
func (d *Deadlines[K]) arm(key K, now, at time.Time, expired func(K)) {
	known, ok := d.set[key]
	if known.yielded {
		known.yielded = false
		d.set[key] = known
		d.yielded--
	}
	if d.closed || ok && !at.Before(known.at) || !ok && len(d.set) >= cmp.Or(d.Limit, defaultLimit) {
		return
	}
	if ok {
		known.timer.Stop()
	}
	if d.set == nil {
		d.set = map[K]deadline[K]{}
	}
	d.set[key] = deadline[K]{at: at, expired: expired, timer: time.AfterFunc(at.Sub(now), func() {
		d.remove(key, at)
		expired(key)
	})}
}

// Yield marks a key as owned by another node, which excludes it from Len. The timer stays armed in case that node
// fails.
func (d *Deadlines[K]) Yield(key K) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if known, ok := d.set[key]; ok && !known.yielded {
		known.yielded = true
		d.set[key] = known
		d.yielded++
	}
}

// Len returns the number of keys with a deadline, excluding yielded ones.
func (d *Deadlines[K]) Len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.set) - d.yielded
}

// Armed returns the number of keys that count against Limit.
func (d *Deadlines[K]) Armed() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.set)
}

// remove deletes the deadline of a key, unless Set has changed it in the meantime.
func (d *Deadlines[K]) remove(key K, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.set[key].at.Equal(at) {
		d.cancel(key)
	}
}

// Cancel removes the deadline of a key, if it has one. Call it when the key is gone, to make room for another.
func (d *Deadlines[K]) Cancel(key K) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cancel(key)
}

// CancelFunc removes the deadlines of all keys for which gone returns true.
func (d *Deadlines[K]) CancelFunc(gone func(K) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key := range d.set {
		if gone(key) {
			d.cancel(key)
		}
	}
}

// cancel implements Cancel. The caller must hold d.mu.
func (d *Deadlines[K]) cancel(key K) {
	known, ok := d.set[key]
	if !ok {
		return
	}
	known.timer.Stop()
	if known.yielded {
		d.yielded--
	}
	delete(d.set, key)
}

// Close stops all timers.
func (d *Deadlines[K]) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	for _, known := range d.set {
		known.timer.Stop()
	}
}
