package main

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestCollectorIsPacedAfterEachCycleUnlessGOGCIsSet(t *testing.T) {
	const unpaced = 1234
	defer debug.SetGCPercent(debug.SetGCPercent(unpaced))
	t.Setenv("GOGC", "100")
	paceCollector(t.Context())
	if got := debug.SetGCPercent(unpaced); got != unpaced {
		t.Errorf("with GOGC: got %d, want no change", got)
	}

	t.Setenv("GOGC", "")
	paceCollector(t.Context())
	for cycle := range 3 {
		for tries := 0; debug.SetGCPercent(unpaced) == unpaced; tries++ {
			if tries == 1000 {
				t.Fatalf("cycle %d has not set the percentage", cycle)
			}
			runtime.GC()
		}
	}
}

func TestGCPercentFollowsTheScannedBytes(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		scanned, live uint64
		want          int
	}{
		"before the first collection": {0, 0, 600},
		"an idle node":                {6 * mib, 8 * mib, 300},
		"small sessions":              {120 * mib, 240 * mib, 50},
		"large sessions":              {10 * mib, 1000 * mib, 25},
		"many goroutines":             {200 * mib, 100 * mib, 100},
	} {
		if got := gcPercent(c.scanned, c.live); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
