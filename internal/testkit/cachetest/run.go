package cachetest

import "testing"

// Run runs the suite against cluster. Labels such as (C1) in the doc comments refer to the subtest names below.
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
