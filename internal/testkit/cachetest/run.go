package cachetest

import "testing"

// Run runs all tests on one cluster. Comments such as (C1) at the test functions refer to the
// names in this list.
func Run(t *testing.T, cluster *Cluster) {
	for _, situation := range []struct {
		name string
		run  func(*testing.T, *Cluster)
	}{
		{"C1 cold stampede", coldStampede},
		{"C2 uncacheable stampede", uncacheableStampede},
		{"C3 write during a fill", writeDuringFill},
		{"C4 tag purge", tagPurge},
		{"prefix purge", prefixPurge},
		{"soft purge", softPurge},
		{"C5 writes through the proxy", writes},
		{"C6 variants", variants},
		{"C7 two users", twoUsers},
		{"C8 stale rules", staleRules},
		{"C9 ranges", ranges},
		{"C10 restart", restart},
	} {
		t.Run(situation.name, func(t *testing.T) { situation.run(t, cluster) })
	}
}
