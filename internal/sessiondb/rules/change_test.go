package rules

import (
	"math"
	"testing"
)

func TestAddSaturates(t *testing.T) {
	for _, c := range [][3]int64{
		{math.MaxInt64, 1, math.MaxInt64}, {math.MinInt64, -1, math.MinInt64}, {-1, 2, 1}, {5, 0, 5},
	} {
		if got := plus(c[0], c[1]); got != c[2] {
			t.Errorf("plus(%d, %d) = %d, want %d", c[0], c[1], got, c[2])
		}
	}
}
