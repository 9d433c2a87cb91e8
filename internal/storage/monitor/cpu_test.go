package monitor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

func TestCPUIsLowOnlyWithLastingDelayAndBacklog(t *testing.T) {
	// Each character is a sample: d has a delay, b a backlog, and X both. Q has a backlog, and was queued for a second.
	for name, c := range map[string]struct {
		samples string
		want    bool
	}{
		"busy machine": {"dddddddddddddddd", false},
		"slow store":   {"bbbbbbbbbbbbbbbb", false},
		"pause":        {"....Xbb", false},
		"burst":        {"....XXXXX", false},
		"overload":     {"XXdXbXXdX", true},
		"long queue":   {"....XQ", true},
		"lull":         {"XXXXXX............", true},
		"recovery":     {"XXXXXX................", false},
	} {
		var history cpuHistory
		for _, sample := range c.samples {
			delay := map[rune]time.Duration{'d': time.Second, 'X': time.Second}[sample]
			backlog := map[rune]int{'b': 1000, 'X': 1000, 'Q': 1000}[sample]
			queued := map[rune]time.Duration{'Q': time.Second}[sample]
			history.add(delay, queued, backlog)
		}
		if history.low != c.want {
			t.Errorf("%s: low = %t, want %t", name, history.low, c.want)
		}
	}
}

func TestErrorsAndAdviceNameCPUOnlyWhileItIsLow(t *testing.T) {
	for _, low := range []bool{false, true} {
		problems := health.New(zap.NewNop())
		problems.SetIf(low, health.CPULow, "low")
		s := &Store{opts: Options{Problems: problems}}
		s.reads = newBreaker(readIdle, nil, time.Now, s.report)
		s.writes = newBreaker(writeIdle, nil, time.Now, s.report)
		s.reads.admission.operations = maxOperations

		_, err := s.Get(t.Context(), proto.Key{})
		if !errors.Is(err, store.ErrOverloaded) || errors.Is(err, ErrCPU) != low {
			t.Errorf("Get() = %v, want ErrOverloaded, with ErrCPU: %t", err, low)
		}
		s.reads.open(store.ErrUnavailable)
		all := problems.Now()
		if got := all[len(all)-1].Text; strings.Contains(got, "CPU") != low {
			t.Errorf("problem = %q, want it to name the CPU: %t", got, low)
		}
	}
}

// To a node that is short of CPU time, a healthy store looks slow.
func TestSlowProbesOfStarvedNodeKeepNoLogoutOut(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		s.opts.Problems.SetIf(true, health.CPULow, "low")
		backing.slow.Store(int64(2 * probeTimeout))
		time.Sleep(time.Minute)
		_, err := s.Put(WithLane(t.Context(), LogoutLane), key, nil, store.PutOptions{TTL: time.Hour})
		if err != nil || s.Down() {
			t.Errorf("Put() = %v, Down() = %t; want nil, false", err, s.Down())
		}
	})
}

func TestCongestionLengthensTimeout(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		congested, latency, took time.Duration // congested is when that begins
		want                     error
	}{
		"prompt":                 {0, time.Second, time.Second, nil},
		"silent store":           {never, never, 2 * time.Second, context.DeadlineExceeded},
		"congested":              {0, 5 * time.Second, 5 * time.Second, nil},
		"congested during a try": {time.Second, 5 * time.Second, 7 * time.Second, nil},
		"congested and silent":   {time.Second, never, 12 * time.Second, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			congested := func() bool { return time.Since(began) >= c.congested }
			err := WithTimeout(t.Context(), 2*time.Second, congested, func(ctx context.Context) error {
				return clock.Sleep(ctx, c.latency)
			})
			if took := time.Since(began); !errors.Is(err, c.want) || took != c.took {
				t.Errorf("%s: WithTimeout() = %v after %v, want %v after %v", name, err, took, c.want, c.took)
			}
		})
	}
}

func TestOnlyTimeoutsOfStarvedNodeAreOverload(t *testing.T) {
	hang := func(b *broken) { b.slow.Store(int64(time.Hour)) }
	for name, c := range map[string]struct {
		fault   func(*broken)
		lasted  time.Duration
		timeout bool
	}{
		"an operation times out": {hang, 0, true},
		"the probes time out":    {hang, time.Minute, true},
		"the store is down":      {func(b *broken) { b.out.Store(true) }, time.Minute, false},
	} {
		for _, low := range []bool{false, true} {
			observed(t, func(t *testing.T, backing *broken, s *Store) {
				s.opts.Problems.SetIf(low, health.CPULow, "low")
				c.fault(backing)
				time.Sleep(c.lasted)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := s.Get(ctx, key)
				want := low && c.timeout
				if !errors.Is(err, store.ErrUnavailable) || errors.Is(err, store.ErrOverloaded) != want ||
					errors.Is(err, ErrCPU) != want {
					t.Errorf("%s: Get() = %v, want ErrUnavailable, with ErrOverloaded and ErrCPU: %t", name, err, want)
				}
				s.trial.shared.Store(true)
				if got := s.InSharedOutage(); got == want {
					t.Errorf("%s, cpu-low %t: InSharedOutage() = %t, want %t", name, low, got, !want)
				}
			})
		}
	}
}

func TestBlameCPUKeepsOtherCauses(t *testing.T) {
	observed(t, func(t *testing.T, _ *broken, s *Store) {
		s.opts.Problems.SetIf(true, health.CPULow, "low")
		kept := []error{nil, store.ErrConflict, errFull}
		for _, cause := range []error{store.ErrAmbiguous, store.ErrCorrupt, store.ErrMissing, store.ErrPartial} {
			kept = append(kept, fmt.Errorf("%w: %w", store.ErrUnavailable, cause))
		}
		for _, err := range kept {
			if got := s.BlameCPU(err); !errors.Is(got, err) || errors.Is(got, ErrCPU) {
				t.Errorf("BlameCPU(%v) = %v, want the same error", err, got)
			}
		}
	})
}
