package near

import (
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
)

// fill is a running store operation. Its result may go into the cache.
type fill[V Value] struct {
	began    time.Time
	joinable bool // true for a read, because other readers may use its result; false for a write

	// Guarded by the lock of the key's shard.
	mark proto.Version // the highest version in news that arrived while the fill was open
	dead bool          // news has arrived that the record was deleted

	// Set before done is closed, and not changed after it.
	copy *Copy[V]
	err  error
	done chan struct{}
}

// fills holds the open fills by key. It has many shards, so that keys do not wait for each other.
type fills[V Value] struct {
	seed   maphash.Seed
	shards [64]shard[V]
}

type shard[V Value] struct {
	mu   sync.Mutex // guards open, the fields mark and dead of each fill, and changes to the copies of these keys
	open map[proto.Key][]*fill[V]
}

func newFills[V Value]() *fills[V] {
	f := &fills[V]{seed: maphash.MakeSeed()}
	for i := range f.shards {
		f.shards[i].open = map[proto.Key][]*fill[V]{}
	}
	return f
}

func (f *fills[V]) shard(key proto.Key) *shard[V] {
	return &f.shards[maphash.Comparable(f.seed, key)%uint64(len(f.shards))]
}

// begin opens a fill. The caller holds the lock.
func (s *shard[V]) begin(key proto.Key, began time.Time, joinable bool) *fill[V] {
	f := &fill[V]{began: began, joinable: joinable, done: make(chan struct{})}
	s.open[key] = append(s.open[key], f)
	return f
}

// joinWithin limits joining while news may be missing. A reader then joins only a read that began less than this time ago.
const joinWithin = 100 * time.Millisecond

// join returns an open read whose result a new reader may use, or nil. The read must have begun after since and after the
// fence, and no news may have marked it. The caller holds the lock.
func (s *shard[V]) join(key proto.Key, now, since time.Time, fence *time.Time, trusted bool) *fill[V] {
	for _, f := range s.open[key] {
		if f.joinable && f.mark == 0 && !f.dead && f.began.After(since) && (fence == nil || f.began.After(*fence)) &&
			(trusted || clock.Elapsed(f.began, now) <= joinWithin) {
			return f
		}
	}
	return nil
}

// close ends a fill and reports whether its result may be kept. The caller holds the lock.
func (s *shard[V]) close(key proto.Key, f *fill[V]) bool {
	others := slices.DeleteFunc(s.open[key], func(o *fill[V]) bool { return o == f })
	if len(others) == 0 {
		delete(s.open, key)
	} else {
		s.open[key] = others
	}
	if f.copy == nil || f.dead {
		return false
	}
	version, _ := f.copy.Value.Stamps()
	return version >= f.mark
}

// note marks the open fills of a key with the version in news, so that they do not keep an older result. A write passes its own
// fill as except, and note does not mark this fill. Otherwise except is nil. The caller holds the lock.
func (s *shard[V]) note(key proto.Key, version proto.Version, dead bool, except *fill[V]) {
	for _, f := range s.open[key] {
		if f != except {
			f.mark = max(f.mark, version)
			f.dead = f.dead || dead
		}
	}
}

// await waits until all changes of copies that have already begun are finished.
func (f *fills[V]) await() {
	for i := range f.shards {
		f.shards[i].mu.Lock()
		//lint:ignore SA2001 this only waits until other goroutines have released the lock
		f.shards[i].mu.Unlock()
	}
}
