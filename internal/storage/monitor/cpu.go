package monitor

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"runtime"
	"runtime/metrics"
	"time"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/store"
)

const (
	// cpuInterval is the time between samples. It is not a multiple of 100 ms, the usual period of a CPU limit.
	cpuInterval = 230 * time.Millisecond
	// A sample is bad if it waited maxCPUDelay for a processor while minBacklog goroutines and store operations were
	// waiting too. The delay alone shows only a busy machine, and the backlog alone may be due to a slow store.
	maxCPUDelay = 25 * time.Millisecond
	minBacklog  = 128
	// minBadSamples of the last 16 raise the problem, so a pause or a burst does not.
	minBadSamples = 6
)

// ErrCPU accompanies store.ErrOverloaded if the node is short of CPU time, so that the store is not to blame.
var ErrCPU = errors.New("the node is short of CPU time")

// WatchCPU maintains health.CPULow until ctx is done. To a node that is short of CPU time, the store and the network
// look slow, because their replies wait in the scheduler's queue.
func (s *Store) WatchCPU(ctx context.Context) {
	var history cpuHistory
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for {
		due := time.Now().Add(cpuInterval)
		if clock.Sleep(ctx, cpuInterval) != nil {
			return
		}
		runtime.Gosched() // a goroutine that a timer wakes skips the queue
		delay := time.Since(due)
		metrics.Read(runnable)
		pending := s.reads.admission.pending() + s.writes.admission.pending()
		history.add(delay, int(runnable[0].Value.Uint64())+pending)
		s.opts.Problems.SetIf(history.low, health.CPULow, "requests are slow or fail for lack of CPU time: "+
			"add nodes or CPUs, or raise the CPU limit")
	}
}

// cpuHistory decides whether the node is short of CPU time.
type cpuHistory struct {
	bad uint16 // one bit per sample
	low bool
}

// add records a sample. Once low is set, it stays set until no bad sample remains.
func (h *cpuHistory) add(delay time.Duration, backlog int) {
	h.bad <<= 1
	if delay >= maxCPUDelay && backlog >= minBacklog {
		h.bad |= 1
	}
	h.low = bits.OnesCount16(h.bad) >= minBadSamples || h.low && h.bad != 0
}

// blameCPU adds ErrCPU to the error of an operation that was shed while the node is short of CPU time.
func (s *Store) blameCPU(err error) error {
	if errors.Is(err, store.ErrOverloaded) && s.opts.Problems.Has(health.CPULow) {
		return fmt.Errorf("%w: %w", ErrCPU, err)
	}
	return err
}
