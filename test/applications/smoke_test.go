//go:build e2e

package applications

import (
	"fmt"
	"net/http"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// TestSmokeApplications runs one application per client behind HAProxy. It is part of the gate, so its scenarios must
// pass on a machine of any speed.
func TestSmokeApplications(t *testing.T) {
	for _, application := range []Application{Tomcat, Express, Django} {
		t.Run(application.Name, func(t *testing.T) {
			application.Balancer = "haproxy"
			s := startSite(t, application, "non-sticky")
			t.Run("Balancing", func(t *testing.T) { testBalancing(t, s) })
			t.Run("ReadYourWrites", func(t *testing.T) { testReadYourWrites(t, s) })
			t.Run("ChangesInPlace", func(t *testing.T) { testChangesInPlace(t, s) })
			t.Run("Logout", func(t *testing.T) { testLogoutReachesAllServers(t, s) })
			t.Run("Turns", func(t *testing.T) { testCartTakesTurns(t, s) })
			t.Run("Cases", func(t *testing.T) {
				s.useTenant(t, overlapHost)
				runQuickCases(t, s)
			})
		})
	}
}

// A node that has stalled may confirm a logout late, so this waits for it. TestScenarios checks how soon it applies.
func testLogoutReachesAllServers(t *testing.T, s *site) {
	b := s.login(t)
	thief := b.clone()
	for server := range s.servers {
		thief.at(server).want(http.StatusOK, "GET /app")
	}
	b.want(http.StatusOK, "POST /logout")
	for server := range s.servers {
		testkit.WaitFor(t, testcluster.Timeout, "404 for the old cookie", func() bool {
			return thief.clone().at(server).try("GET /app").status == http.StatusNotFound
		})
	}
}

// A double click never loses an item. If the machine stalls, the second click may come late, or the first may lose its
// turn. So this tries until one click has waited for the other.
func testCartTakesTurns(t *testing.T, s *site) {
	testcluster.Eventually(t, func() error {
		v := &shopper{browser: s.browser(t), in: integration{application: s.application, mode: s.mode}}
		waits, _ := v.waits(func() { v.addAtOnce("cart", 1, 2) })
		if v.lost > 0 {
			t.Fatalf("got %v, want no loss", v.outcome)
		}
		if waits == 0 || v.refused > 0 {
			return fmt.Errorf("got %d waits and %v, want a wait and no refusal", waits, v.outcome)
		}
		return nil
	})
}
