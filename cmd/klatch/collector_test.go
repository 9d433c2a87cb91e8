package main

import "testing"

func TestGCPercentFollowsTheScannedBytes(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		scanned, live uint64
		want          int
	}{
		"before the first collection": {0, 0, 600},
		"an idle node":                {6 * mib, 8 * mib, 300},
		"small sessions":              {120 * mib, 240 * mib, 50},
		"large sessions":              {10 * mib, 1000 * mib, 10},
		"many goroutines":             {200 * mib, 100 * mib, 100},
	} {
		if got := gcPercent(c.scanned, c.live); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
