package tenant

import (
	"testing"
	"time"
)

func TestLimiterEnforcesLimits(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	limiter := &Limiter{}
	if limiter.Acquire(now) != nil {
		t.Error("Acquire() without limits failed, want nil")
	}
	limiter.SetLimits(Limits{Rate: 3, Concurrent: 2})
	steps := []struct {
		after time.Duration
		leave bool
		want  error
	}{
		{0, false, nil}, // second concurrent request
		{0, false, ConcurrentExceeded},
		{0, true, nil},
		{0, true, nil}, // the third request of the burst
		{0, true, RateExceeded},
		{333 * time.Millisecond, false, RateExceeded},
		{time.Millisecond, false, nil}, // a token is added three times a second
		{10 * time.Second, true, nil},
	}
	for i, step := range steps {
		now = now.Add(step.after)
		if step.leave {
			limiter.Release()
		}
		if got := limiter.Acquire(now); got != step.want {
			t.Errorf("step %d: Acquire() = %v, want %v", i, got, step.want)
		}
	}
}
