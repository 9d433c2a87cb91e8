package sessions

import (
	"slices"
	"testing"
	"time"
)

func TestIdleWaits(t *testing.T) {
	for name, c := range map[string]struct {
		requests []timing
		want     []time.Duration // in µs
	}{
		"alone":              {[]timing{{10, 13, 20}}, []time.Duration{3}},
		"immediate handover": {[]timing{{0, 0, 100}, {50, 100, 200}}, []time.Duration{0, 0}},
		"late handover":      {[]timing{{0, 0, 100}, {50, 107, 200}}, []time.Duration{0, 7}},
		"idle twice":         {[]timing{{0, 5, 100}, {1, 107, 200}}, []time.Duration{5, 4 + 7}},
		"two ahead":          {[]timing{{0, 0, 100}, {10, 110, 200}, {20, 203, 300}}, []time.Duration{0, 10, 10 + 3}},
		"unsorted":           {[]timing{{50, 107, 200}, {0, 0, 100}}, []time.Duration{7, 0}},
		"concurrent work": {
			[]timing{{0, 0, 100}, {10, 50, 80}, {20, 90, 200}, {30, 205, 300}}, []time.Duration{0, 0, 0, 5},
		},
		"no requests": {nil, []time.Duration{}},
	} {
		t.Run(name, func(t *testing.T) {
			got := idleWaits(c.requests)
			for i := range c.want {
				c.want[i] *= time.Microsecond
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}
