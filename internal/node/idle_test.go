package node

import (
	"testing"
	"time"

	"klatch/internal/testkit/fake"
)

func TestIdleNodeRunsAtMostFiveTransactionsPerSecond(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		const all = ^fake.Method(0)
		nodes := s.start(nil, 1, 2, 3)
		s.wantWhole(10*time.Second, nodes...)
		time.Sleep(10 * time.Second)
		before := s.db.Calls(all)
		time.Sleep(time.Minute)
		rate := float64(s.db.Calls(all)-before) / time.Minute.Seconds() / float64(len(nodes))
		rate += 1 / durabilityInterval.Seconds() // PostgreSQL also gets barriers
		if rate > 5 {
			t.Errorf("%.2f transactions per node and second, want at most 5", rate)
		}
	})
}
