package budget

import "sync"

// maxSizes limits the entries of [Sizes].
const maxSizes = 1 << 14

// Sizes remembers which stored objects were large when they were last seen, so that a reader can reserve memory before
// it reads one. The zero value is ready to use. It is safe for concurrent use.
type Sizes[K comparable] struct {
	mu    sync.RWMutex // guards large
	large map[K]int
}

// Of returns the size of an object in bytes, or zero unless it is known to be large.
func (s *Sizes[K]) Of(key K) int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.large[key]
}

// Note records the size of an object in bytes.
func (s *Sizes[K]) Note(key K, size int) {
	if size <= scratch && s.Of(key) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if size <= scratch {
		delete(s.large, key)
		return
	}
	if s.large == nil || len(s.large) == maxSizes {
		s.large = map[K]int{}
	}
	s.large[key] = size
}
