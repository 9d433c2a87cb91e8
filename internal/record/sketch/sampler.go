package sketch

import (
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	// In each second, the sampling rate halves after every samplesPerRate samples, down to 1 in 1<<maxHalvings.
	samplesPerRate = 64
	maxHalvings    = 8
)

// Sampler picks all events of a slow stream, and as few as 1 in 256 of a fast one. The zero value is ready to use. It
// is safe for concurrent use, and takes no locks.
type Sampler struct {
	_    [64]byte      // every event reads mask, so it has a cache line to itself
	mask atomic.Uint64 // the inverse of the sampling rate, minus one
	_    [64]byte

	second atomic.Int64
	taken  atomic.Uint64 // samples in that second
}

// Pick returns the number of events that an event stands for, or zero if it is not sampled. n is a serial number or a
// random one. It is hashed (as in wyrand), so that a periodic stream does not bias the sample.
func (s *Sampler) Pick(n uint64) (weight uint64) {
	n *= 0xa0761d6478bd642f
	high, low := bits.Mul64(n, n^0xe7037ed1a0b428db)
	if mask := s.mask.Load(); (high^low)&mask == 0 {
		return mask + 1
	}
	return 0
}

// Took adapts the rate. Call it for each sample.
func (s *Sampler) Took(now time.Duration) {
	if second := int64(now / time.Second); second > s.second.Load() {
		s.second.Store(second)
		s.taken.Store(0)
	}
	if mask := uint64(1)<<min(s.taken.Add(1)/samplesPerRate, maxHalvings) - 1; mask != s.mask.Load() {
		s.mask.Store(mask)
	}
}
