package monitor

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"runtime"
	"runtime/metrics"
	"slices"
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
	// congestedTimeout replaces a short timeout while the node is congested; see WithTimeout.
	congestedTimeout = 10 * time.Second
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
		metrics.Read(runnable)
		ahead := int(runnable[0].Value.Uint64())
		backlog := ahead + s.reads.admission.pending() + s.writes.admission.pending()
		woke := time.Now()
		if ahead >= minBacklog {
			s.crowded.CompareAndSwap(nil, &woke) // now, because the wait may take seconds
		}
		runtime.Gosched() // a goroutine that a timer wakes skips the queue
		queued := time.Since(woke)
		if ahead < minBacklog || queued < maxCPUDelay {
			s.crowded.Store(nil)
		}
		history.add(woke.Sub(due), queued, backlog)
		s.opts.Problems.SetIf(history.low, health.CPULow, "requests are slow or fail for lack of CPU time: "+
			"add nodes or CPUs, or raise the CPU limit")
	}
}

// Congested reports whether the scheduling latency is high. Unlike health.CPULow, it includes a short burst, and
// the first seconds of a flood.
func (s *Store) Congested() bool {
	since := s.crowded.Load()
	return since != nil && time.Since(*since) >= maxCPUDelay || s.opts.Problems.Has(health.CPULow)
}

// WithTimeout calls do with a timeout that is meant to detect a silent store. While congested reports true, the timeout
// would expire on a healthy store, so do gets ten seconds instead. If the congestion begins during a call that then
// times out, do is called once more, so it must be idempotent.
func WithTimeout(
	ctx context.Context, timeout time.Duration, congested func() bool, do func(context.Context) error,
) error {
	if !congested() {
		short, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if err := do(short); err == nil || short.Err() == nil || !congested() {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, congestedTimeout)
	defer cancel()
	return do(ctx)
}

// cpuHistory decides whether the node is short of CPU time.
type cpuHistory struct {
	bad uint16 // one bit per sample
	low bool
}

// add records a sample whose timer was late, and which was then queued for a processor. Once low is set, it stays set
// until no bad sample remains.
//
// The sample also stands for those that were due while it was queued. Otherwise, the worse an overload, the later it
// would be reported. A late timer counts only once, because the process may have been paused.
func (h *cpuHistory) add(late, queued time.Duration, backlog int) {
	h.bad <<= 1
	if late+queued >= maxCPUDelay && backlog >= minBacklog {
		h.bad |= 1
		for range queued / cpuInterval {
			h.bad = h.bad<<1 | 1
		}
	}
	h.low = bits.OnesCount16(h.bad) >= minBadSamples || h.low && h.bad != 0
}

// BlameCPU adds ErrCPU and store.ErrOverloaded to a store.ErrUnavailable while the node is short of CPU time. Timeouts
// then expire although the store is healthy, and a client must back off instead of reconnecting or giving up.
//
// It keeps an error that names another cause, and all errors while the store fails its probes promptly. Store applies
// it to its own operations. Call it for the error of a whole request, which may have timed out in any other queue.
func (s *Store) BlameCPU(err error) error {
	if !errors.Is(err, store.ErrUnavailable) || !s.opts.Problems.Has(health.CPULow) || namesCause(err) {
		return err
	}
	switch {
	case errors.Is(err, store.ErrOverloaded):
		return fmt.Errorf("%w: %w", ErrCPU, err)
	case s.starved():
		return fmt.Errorf("%w: %w: %w", ErrCPU, store.ErrOverloaded, err)
	default:
		return err
	}
}

// starved reports whether the node is short of CPU time, and has nothing but timeouts to hold against the store.
func (s *Store) starved() bool {
	return s.opts.Problems.Has(health.CPULow) && !s.reads.failsPromptly() && !s.writes.failsPromptly()
}

// namesCause reports whether err says more than that the store is unavailable or overloaded.
func namesCause(err error) bool {
	_, refused := errors.AsType[*store.RefusedError](err)
	causes := []error{ErrCPU, store.ErrAmbiguous, store.ErrCorrupt, store.ErrMissing, store.ErrPartial}
	return refused || slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}
