//go:build e2e && linux

package applications

import (
	"net/http"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// TestUpgradeCaches upgrades the nodes from bin/klatch-older, one at a time, while the older clients use their caches.
// Then it goes back as the manual says, and upgrades again. Written values may be lost, and writes may fail, but no old
// value may return, and no session may end.
func TestUpgradeCaches(t *testing.T) {
	for _, application := range []Application{springMVCCaches, Express, Django} {
		t.Run(application.Name+"/AllNodes", func(t *testing.T) { testCacheUpgrade(t, application, firstDirect) })
		t.Run(application.Name+"/OwnNode", func(t *testing.T) { testCacheUpgrade(t, application, ownNode) })
	}
}

func testCacheUpgrade(t *testing.T, application Application, wires wiring) {
	older, newer := testcluster.Binary(t, "klatch-older"), testcluster.Binary(t, "klatch")
	c := &cluster{postgres: startPostgres(t), program: older}
	c.start(t)
	s := startCacheSiteOn(t, c, application, wires, testcluster.Binary(t, "older"))
	s.scatter(t)
	sessions := s.newSessions(t)
	newStage(t, s).runAny("upgrade", *cacheSeed, true, func(g *stage) {
		s.underRequests(t, *cacheSeed, sessions, func() {
			s.phase(t, "all nodes are older", func() { g.await(settleRequests) })
			for _, m := range s.started {
				s.phase(t, m.Name+" is upgraded", func() {
					m.Program = newer
					s.restart(t, m)
					g.await(settleRequests)
				})
			}
			s.phase(t, "all nodes are newer", func() {
				s.settle(t)
				g.await(settleRequests)
			})
		})
	})
	s.wantSessions(t, sessions)

	// The last of the newer nodes saves this value. After the older ones have deleted it, it must not return.
	code := product(s.newRow())
	s.must(t, 0, opSet, code, cachedValue{Load: "unspent"})
	s.goBack(t, older)
	s.wantEverywhere(t, code, cachedValue{})
	s.must(t, 0, opDelete, code, cachedValue{})
	s.wantSessions(t, sessions)

	for _, m := range s.started {
		m.Program = newer
		s.restart(t, m)
	}
	s.settle(t)
	s.wantEverywhere(t, code, cachedValue{})
	s.wantSessions(t, sessions)
}

// goBack stops all nodes, starts them with an older program, and purges the caches.
func (s *cacheSite) goBack(t *testing.T, older string) {
	var nodes testcluster.Cluster
	for _, m := range s.started {
		nodes = append(nodes, m.Node)
	}
	nodes.Stop()
	for _, m := range s.started {
		m.Program = older
		s.restart(t, m)
	}
	s.waitUntilCaching(t)
	s.read(t, 0, productPage(s.newRow())) // klatch purge reports an error for a cache that no node has seen
	for _, cache := range []string{products, pages} {
		s.klatch("purge", "--application", "test", "--cache", cache, "--all")
	}
}

func (s *cacheSite) wantSessions(t *testing.T, sessions [][]*http.Cookie) {
	t.Helper()
	for _, session := range sessions {
		for i := range s.servers {
			s.servers[i].Load().browser(t, session).want(http.StatusOK, "GET /app")
		}
	}
}
