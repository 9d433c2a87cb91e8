package near

import (
	"slices"
	"sync"

	"klatch/proto"
)

// Pending has the writes of this node whose outcome is not known yet. A record lists only the last write of each node. So before a
// write takes the place of an earlier one of this node in the list, it notes here that the earlier one was applied. A Pending is
// safe for concurrent use.
type Pending struct {
	shards [16]pendingShard // so that writes do not wait for each other
}

type pendingShard struct {
	mu      sync.Mutex // guards the fields below
	waiting []proto.Version
	applied []proto.Version // writes in waiting that the store has applied
}

func (p *Pending) shard(version proto.Version) *pendingShard {
	const step = 2 // a clock makes versions that differ by two
	return &p.shards[version/step%proto.Version(len(p.shards))]
}

// Begin adds a write. Call it before the write is sent to the store, and End when its outcome is known.
func (p *Pending) Begin(version proto.Version) {
	s := p.shard(version)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, version)
}

// End removes a write.
func (p *Pending) End(version proto.Version) {
	s := p.shard(version)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting, s.applied = without(s.waiting, version), without(s.applied, version)
}

// NoteApplied says that a write is in the store. It does nothing if the outcome of this write is known.
func (p *Pending) NoteApplied(version proto.Version) {
	s := p.shard(version)
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.waiting, version) {
		s.applied = append(s.applied, version)
	}
}

// Applied reports whether NoteApplied was called for a write.
func (p *Pending) Applied(version proto.Version) bool {
	s := p.shard(version)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.applied, version)
}

func without(versions []proto.Version, version proto.Version) []proto.Version {
	return slices.DeleteFunc(versions, func(v proto.Version) bool { return v == version })
}
