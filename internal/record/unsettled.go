package record

import (
	"maps"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// lateWindow is how long after its sender has given up or died a write may still reach a working store. Linux
	// retransmits the data of a closed socket for about 50 seconds.
	lateWindow = time.Minute
	// maxUnsettled limits the writes that a node announces repeatedly. Others are announced once.
	maxUnsettled = 2048
	// maxHolds limits the holds in one shard of a table.
	maxHolds = 1024
)

// A hold keeps the revisions of a key that an ambiguous write may still replace out of the cache. Suppose that the
// write of version 8 times out, a peer then reads version 7, and the write lands after that. No invalidation follows,
// so the peer must not have cached version 7.
//
// A hold does not affect version 8 or later, so nothing needs to release it when the write lands.
type hold struct {
	below proto.Version
	until time.Time
}

// heldBelow returns the lowest version of a key that may be cached. The caller holds the lock.
func (s *shard[V]) heldBelow(key proto.Key, began time.Time) proto.Version {
	if h, ok := s.holds[key]; ok && began.Before(h.until) {
		return h.below
	}
	return 0
}

// Unsettled reports whether a record has had an ambiguous write so recently that it may change without an invalidation.
func (t *Table[V]) Unsettled(key proto.Key, now time.Time) bool {
	shard := t.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	return shard.heldBelow(key, now) != 0
}

// hold drops the entry that a write may replace, and keeps it out of the cache for lateWindow.
func (t *Table[V]) hold(write proto.Unsettled) {
	key := write.Key
	defer t.changed(key)
	now := t.engine.Now()
	shard := t.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	if old, ok := t.engine.memory.inspect(key); ok && old.entry.revision().version < write.Version {
		t.evict(key)
	}
	below := shard.heldBelow(key, now)
	if below == 0 {
		maps.DeleteFunc(shard.holds, func(_ proto.Key, h hold) bool { return now.After(h.until) })
	}
	if below == 0 && len(shard.holds) >= maxHolds {
		advance(&t.engine.repeatUntil, now.Add(lateWindow)) // no room for a hold; repeated barriers cover all keys
		return
	}
	shard.holds[key] = hold{below: max(below, write.Version), until: now.Add(lateWindow)}
}

// unsettledWrites holds this node's recent ambiguous writes. It is safe for concurrent use.
type unsettledWrites struct {
	mu    sync.Mutex // guards since
	since map[proto.Unsettled]time.Time
}

func (u *unsettledWrites) add(write proto.Unsettled, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.since) < maxUnsettled {
		u.since[write] = now
	}
}

// list returns the writes that may still land, and forgets the others. Writes may be queued in an impaired store for
// any length of time, so their lateWindow starts again while impaired is set.
func (u *unsettledWrites) list(now time.Time, impaired bool) (writes []proto.Unsettled) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for write, since := range u.since {
		if impaired {
			u.since[write] = now
		} else if now.Sub(since) > lateWindow {
			delete(u.since, write)
			continue
		}
		writes = append(writes, write)
	}
	return writes
}

// HasUnsettled reports whether one of this node's ambiguous writes may still land.
func (e *Engine) HasUnsettled() bool { return len(e.unsettled.list(e.Now(), false)) > 0 }

// noteAmbiguous puts a hold on the key of an ambiguous write, on all nodes. inv is the invalidation of that write.
func (e *Engine) noteAmbiguous(inv proto.Invalidate) {
	write := proto.Unsettled{Key: inv.Key, Version: inv.Version}
	if inv.Dead {
		write.Version = proto.MaxVersion
	}
	e.unsettled.add(write, e.Now())
	e.announce(write)
}

func (e *Engine) announce(write proto.Unsettled) {
	e.hold(write)
	e.Publish(write)
}

func (e *Engine) hold(write proto.Unsettled) {
	if t, ok := e.table(write.Key.Kind); ok {
		t.hold(write)
	}
}
