//go:build e2e && linux

package applications

import (
	"net/http"
	"path/filepath"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// TestSmokeCaches runs the quick stories of TestCaches on one application per client. It is part of the gate.
func TestSmokeCaches(t *testing.T) {
	for _, application := range []Application{springMVCCaches, Express, Django} {
		t.Run(application.Name, func(t *testing.T) {
			s := startCacheSiteOn(t, startLoopbackCluster(t), application, proxied, "")
			for _, race := range storiesOf(application, quickCacheRaces, quickWriteStories) {
				s.waitUntilCaching(t) // the previous story may have ended in an outage
				t.Run(race.name, func(t *testing.T) { race.run(t, s) })
			}
		})
	}
}

// startLoopbackCluster starts three nodes on SQLite. They need no network namespaces, and so cannot be partitioned.
func startLoopbackCluster(t *testing.T) *cluster {
	c := &cluster{t: t, client: &http.Client{Timeout: testcluster.Timeout}}
	nodes := testcluster.New(t, 3)
	c.token, c.tokens = createTokens(t, nodes)
	nodes.Start("--store", "sqlite:"+filepath.Join(t.TempDir(), "klatch.db"), "--api-tokens", c.tokens)
	for _, n := range nodes {
		c.started = append(c.started, &member{Node: n})
	}
	c.waitForBackup(t)
	return c
}
