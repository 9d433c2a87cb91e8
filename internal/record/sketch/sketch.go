// Package sketch finds the most frequent record keys in a stream of events, in constant memory.
//
// A [Sketch] is a set-associative Misra-Gries summary (Misra and Gries, "Finding repeated elements", 1982). A [Sampler]
// thins out a stream that is too fast to count in full.
package sketch

import (
	"hash/maphash"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// Window is how long events are counted together. A sketch covers the current window and the previous one.
	Window = time.Minute

	// A key is certain to have a slot if it accounts for more than 1/(ways+1) of the events in its bucket. If the other
	// keys are spread evenly, that is 0.4 % of all events.
	buckets = 64
	ways    = 4
)

// Counts holds the number of events of two types, whose meaning is up to the caller.
type Counts [2]uint64

// Item is what a sketch has counted for a key since it gave it a slot. It never exceeds what was added.
type Item struct {
	Name    string // the last one that was not empty
	Counts  Counts
	Samples int // the number of calls that added Counts
}

func (i *Item) add(other Item) {
	i.Counts[0], i.Counts[1] = i.Counts[0]+other.Counts[0], i.Counts[1]+other.Counts[1]
	if i.Samples += other.Samples; other.Name != "" {
		i.Name = other.Name
	}
}

// Sketch counts events by key, in 160 KiB. Times are durations since an origin of the caller's choice. It is safe for
// concurrent use.
type Sketch struct {
	seed    maphash.Seed
	windows [2][buckets]bucket
}

type bucket struct {
	mu     sync.Mutex // guards the fields below
	window int64
	slots  [ways]slot
}

type slot struct {
	hash  uint64
	score uint64 // the Misra-Gries counter; at zero, another key may take the slot
	Item
	length int
	key    [proto.MaxKeyBytes]byte // encoded
}

// New returns an empty sketch.
func New() *Sketch { return &Sketch{seed: maphash.MakeSeed()} }

// Add counts events. name may be empty. Add neither allocates nor retains key.
func (s *Sketch) Add(key proto.Key, name string, counts Counts, now time.Duration) {
	b, hash := s.bucket(key, now)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.add(hash, key, Item{name, counts, 1}, now)
}

// TryAdd is like Add, but drops the events rather than wait for another goroutine.
func (s *Sketch) TryAdd(key proto.Key, counts Counts, now time.Duration) {
	if b, hash := s.bucket(key, now); b.mu.TryLock() {
		defer b.mu.Unlock()
		b.add(hash, key, Item{"", counts, 1}, now)
	}
}

func (s *Sketch) bucket(key proto.Key, now time.Duration) (_ *bucket, hash uint64) {
	hash = maphash.Comparable(s.seed, key)
	return &s.windows[now/Window&1][hash%buckets], hash
}

func (b *bucket) add(hash uint64, key proto.Key, item Item, now time.Duration) {
	if window := int64(now / Window); window != b.window {
		b.window, b.slots = window, [ways]slot{}
	}
	weight, lowest := item.Counts[0]+item.Counts[1], &b.slots[0]
	for i := range b.slots {
		s := &b.slots[i]
		if s.hash == hash {
			s.score += weight
			s.add(item)
			return
		}
		if s.score < lowest.score || s.Samples == 0 {
			lowest = s
		}
	}
	paid := min(weight, lowest.score)
	for i := range b.slots {
		b.slots[i].score -= paid
	}
	if weight > paid {
		lowest.hash, lowest.score, lowest.Item = hash, weight-paid, item
		prefix := len(key.AppendPrefix(lowest.key[:0]))
		lowest.length = prefix + copy(lowest.key[prefix:], key.ID)
	}
}

// Items returns the keys that have a slot, and the time that their counts cover, which is less than two windows.
func (s *Sketch) Items(now time.Duration) (items map[proto.Key]Item, covered time.Duration) {
	items, current := map[proto.Key]Item{}, int64(now/Window)
	for window := current - 1; window <= current; window++ {
		for i := range buckets {
			for _, found := range s.windows[window&1][i].read(window) {
				if key, err := proto.ParseKey(string(found.key[:found.length])); err == nil { // else it is empty
					item := items[key]
					item.add(found.Item)
					items[key] = item
				}
			}
		}
	}
	return items, min(now, Window+now%Window)
}

func (b *bucket) read(window int64) (slots [ways]slot) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.window == window {
		slots = b.slots
	}
	return slots
}
