package keyspace

import (
	"fmt"
	"math"
	"testing"
	"time"

	"klatch/internal/record/quota"
)

func TestStatsFollowReclaim(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		err := n.all[0].Do(t.Context(), func(u *Txn) error {
			for i, v := range []*Value{text("v"), expiring("v", time.Hour), expiring("v", 3*time.Hour)} {
				if err := u.Set(2, fmt.Append(nil, i), v); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		const hour = 3_600_000
		for _, step := range []struct {
			target, evicted int64
			want            DatabaseStats
		}{
			{math.MaxInt64, 0, DatabaseStats{3, 2, 4 * hour}},
			{2*keyOverhead + 100, 1, DatabaseStats{2, 1, 3 * hour}},
			{0, 2, DatabaseStats{1, 0, 0}},
		} {
			n.reclaim(quota.VolatileTTL, step.target)
			want := Stats{Evicted: step.evicted}
			want.Databases[2] = step.want
			if got := n.all[0].Stats(); got != want {
				t.Errorf("Stats() after a pass down to %d bytes = %v, want %v", step.target, got, want)
			}
		}
	})
}
