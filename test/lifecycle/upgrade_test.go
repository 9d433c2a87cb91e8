//go:build e2e && linux

package lifecycle

import (
	"encoding/json"
	"fmt"
	"testing"
)

// TestUpgrade replaces bin/klatch-older with bin/klatch under load, one node at a time. No request through HAProxy may
// fail, and the clients' checks must hold while the two builds share the store and gossip.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	for _, kind := range []storeKind{onCluster, onPostgres, onSQLite, onCouchbase, onEtcd} {
		t.Run(kind.String(), func(t *testing.T) {
			t.Parallel()
			reserveCPU(t, kind.quarters()+1) // HAProxy and its visitors
			s := newSite(t, kind, 0)
			s.realSizes = true
			s.olderBuild = true
			origin := startOrigin(t)
			s.flags = append(s.flags, "--session.locking=exclusive",
				"--proxy=0.0.0.0"+proxyPort, "--origin=unix:"+origin.socket)
			behindHAProxy(func(s *site) {
				s.clients.start(boundedCounters, growingCounters, contendedCounter, deletions, origin.purges)
				s.upgradeEach()
				s.clients.finish()
			})(s)
		})
	}
}

func (s *site) upgradeEach() {
	s.sleep(stalenessBound) // so that the older build writes the records of every client
	s.olderBuild = false
	for _, m := range s.nodes() {
		s.perform(action{name: fmt.Sprint("upgrade ", m), run: func(s *site) {
			older := s.releaseOf(m)
			s.stop(m)
			s.start(m)
			s.awaitHealthy()
			if s.releaseOf(m) == older {
				s.violation("%s still runs %q, want another build", m, older)
			}
			s.sleep(2 * stalenessBound) // so that the clients would notice a lost invalidation
		}})
	}
}

// releaseOf returns the version of klatch that a node runs.
func (s *site) releaseOf(m *machine) string {
	var view struct {
		Members []struct{ Name, Release string }
	}
	s.check(json.Unmarshal([]byte(m.process.status()), &view))
	for _, member := range view.Members {
		if member.Name == m.name {
			return member.Release
		}
	}
	return ""
}
