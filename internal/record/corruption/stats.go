package corruption

import (
	"sync/atomic"

	"klatch/proto"
)

func (s *Store) count(kind proto.Kind) {
	count, ok := s.counts.Load(kind)
	if !ok {
		count, _ = s.counts.LoadOrStore(kind, new(atomic.Uint64))
	}
	count.(*atomic.Uint64).Add(1)
}

// Counts returns the number of operations that hit a corrupt record, by record kind.
func (s *Store) Counts() map[proto.Kind]uint64 {
	counts := map[proto.Kind]uint64{}
	s.counts.Range(func(kind, count any) bool {
		counts[kind.(proto.Kind)] = count.(*atomic.Uint64).Load()
		return true
	})
	return counts
}
