package record

import (
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"klatch/internal/concurrency/singleflight"
	"klatch/proto"
)

// fill is a store read or write in flight whose result may be cached. While open, it collects the invalidations of its
// key, so that it does not cache a result that is already stale. Readers wait only for the fills of Table.read.
type fill[V Value] struct {
	singleflight.Call
	entry *Entry[V] // the result; set before Finish

	// Guarded by the lock of the key's shard.
	mark proto.Version // the highest version invalidated while the fill was open
	dead bool          // the record was deleted while the fill was open
}

// fills holds the open fills by key, sharded to reduce lock contention.
type fills[V Value] struct {
	seed   maphash.Seed
	shards [64]shard[V]
}

type shard[V Value] struct {
	mu    sync.Mutex // guards the fields below, each fill's mark and dead, and these keys' cache entries
	open  map[proto.Key][]*fill[V]
	holds map[proto.Key]hold
	marks *[marksPerShard]mark // nil until the table replicates
	// reads holds the open reads that a new reader may join. An invalidation removes the read of its key.
	reads singleflight.Group[proto.Key, *fill[V]]
}

func newFills[V Value]() *fills[V] {
	f := &fills[V]{seed: maphash.MakeSeed()}
	for i := range f.shards {
		f.shards[i].open = map[proto.Key][]*fill[V]{}
		f.shards[i].holds = map[proto.Key]hold{}
	}
	return f
}

func (f *fills[V]) shard(key proto.Key) *shard[V] {
	return &f.shards[maphash.Comparable(f.seed, key)%uint64(len(f.shards))]
}

// begin opens a fill. The caller holds the lock.
func (s *shard[V]) begin(key proto.Key, began time.Time) *fill[V] {
	f := &fill[V]{Call: singleflight.Begin(began)}
	s.open[key] = append(s.open[key], f)
	return f
}

// joinWithin is the maximum age of a store read that another reader may join while the node is out of sync. That reader
// needs a second read afterwards (see fill.mayMissWrite), so it should not queue behind one that hangs.
const joinWithin = 100 * time.Millisecond

// close ends a fill and reports whether its result may be kept. The caller holds the lock.
func (s *shard[V]) close(key proto.Key, f *fill[V]) bool {
	s.reads.Remove(key, f)
	others := slices.DeleteFunc(s.open[key], func(o *fill[V]) bool { return o == f })
	if len(others) == 0 {
		delete(s.open, key)
	} else {
		s.open[key] = others
	}
	if f.entry == nil || f.dead {
		return false
	}
	version, _ := f.entry.Value.Versions()
	return version >= f.mark && version >= s.heldBelow(key, f.Began())
}

// note marks the open fills of a key with an invalidation, so that they do not cache an older result. A write passes
// its own fill as except. The caller holds the lock.
func (s *shard[V]) note(key proto.Key, version proto.Version, dead bool, except *fill[V]) {
	s.reads.Forget(key)
	for _, f := range s.open[key] {
		if f != except {
			f.mark = max(f.mark, version)
			f.dead = f.dead || dead
		}
	}
}
