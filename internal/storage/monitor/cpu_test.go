package monitor

import (
	"errors"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

func TestCPUIsLowOnlyWithLastingDelayAndBacklog(t *testing.T) {
	// Each character is a sample: d has a delay, b a backlog, and X both.
	for name, c := range map[string]struct {
		samples string
		want    bool
	}{
		"busy machine": {"dddddddddddddddd", false},
		"slow store":   {"bbbbbbbbbbbbbbbb", false},
		"pause":        {"....Xbb", false},
		"burst":        {"....XXXXX", false},
		"overload":     {"XXdXbXXdX", true},
		"lull":         {"XXXXXX............", true},
		"recovery":     {"XXXXXX................", false},
	} {
		var history cpuHistory
		for _, sample := range c.samples {
			delay := map[rune]time.Duration{'d': time.Second, 'X': time.Second}[sample]
			backlog := map[rune]int{'b': 1000, 'X': 1000}[sample]
			history.add(delay, backlog)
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
