package record

import (
	"slices"
	"sync"

	"klatch/proto"
)

// pendingWrites holds this node's writes in flight. A record lists only the last write of each node, so a write that
// displaces an earlier one from the list first notes here that the earlier one was applied. It is safe for concurrent
// use.
type pendingWrites struct {
	shards [16]pendingShard // sharded to reduce lock contention
}

type pendingShard struct {
	mu      sync.Mutex // guards the fields below
	waiting []proto.Version
	applied []proto.Version // writes in waiting that the store has applied
}

func (p *pendingWrites) shard(version proto.Version) *pendingShard {
	const step = 2 // consecutive versions from one clock differ by two
	return &p.shards[version/step%proto.Version(len(p.shards))]
}

// begin registers a write. Call it before sending the write, and call end once the outcome is known.
func (p *pendingWrites) begin(version proto.Version) {
	s := p.shard(version)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, version)
}

// end removes a write.
func (p *pendingWrites) end(version proto.Version) {
	s := p.shard(version)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting, s.applied = without(s.waiting, version), without(s.applied, version)
}

// noteApplied marks a pending write as applied. It is a no-op if the write is no longer pending.
func (p *pendingWrites) noteApplied(version proto.Version) {
	s := p.shard(version)
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.waiting, version) {
		s.applied = append(s.applied, version)
	}
}

// wasApplied reports whether noteApplied was called for a write.
func (p *pendingWrites) wasApplied(version proto.Version) bool {
	s := p.shard(version)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.applied, version)
}

func without(versions []proto.Version, version proto.Version) []proto.Version {
	return slices.DeleteFunc(versions, func(v proto.Version) bool { return v == version })
}
