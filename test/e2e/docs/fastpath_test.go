//go:build e2e && linux && manual

package docs

import "testing"

// The suite's client opens a connection for each request, so it reaches the fast path only with KEEP_ALIVE.
func TestCacheConformanceOnFastPath(t *testing.T) {
	normal := runCacheTests(t, 1, nil)
	t.Setenv("KEEP_ALIVE", "true")
	fast := runCacheTests(t, 1, nil)
	if len(fast) != len(normal) {
		t.Fatalf("got %d results, want %d", len(fast), len(normal))
	}
	for i, want := range normal {
		if got := fast[i]; got.Passed != want.Passed || got.Refused != want.Refused {
			t.Errorf("got %+v, want %+v as on the normal path", got, want)
		}
	}
	nodeFailures(t, fast)
}
