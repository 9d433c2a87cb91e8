package embedded

import "testing"

func TestCommitScheduleDefersOnlySmallWrites(t *testing.T) {
	joined := []peer{{ID: 1}, {ID: 2, Learner: true}}
	promoted := []peer{{ID: 1}, {ID: 2}}
	var schedule commitSchedule
	for _, step := range []struct {
		name string
		now  progress
		want bool
	}{
		{"the start", progress{1, 0, joined}, true},
		{"no change", progress{1, 0, joined}, false},
		{"a small write", progress{2, 100, joined}, false},
		{"writes that add up", progress{9, commitBytes, joined}, true},
		{"another small write", progress{10, commitBytes + 100, joined}, false},
		{"a write of unknown size", progress{11, commitBytes + 100, joined}, true},
		{"a promotion", progress{11, commitBytes + 100, promoted}, true},
	} {
		if got := schedule.due(step.now); got != step.want {
			t.Errorf("due() after %s = %v, want %v", step.name, got, step.want)
		}
	}
}
