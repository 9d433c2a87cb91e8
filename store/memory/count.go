package memory

import (
	"context"
	"fmt"
	"strings"

	"klatch/proto"
	"klatch/store"
)

var _ store.Counter = (*Store)(nil)

// Count implements store.Counter.
func (s *Store) Count(ctx context.Context, prefix proto.Key) (count int, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.usable(ctx); err != nil {
		return 0, fmt.Errorf("count %s: %w", prefix, err)
	}
	now := s.now()
	for key, e := range s.records {
		if key.Tenant == prefix.Tenant && key.Kind == prefix.Kind &&
			strings.HasPrefix(key.ID, prefix.ID) && e.live(now) {
			count++
		}
	}
	return count, nil
}
