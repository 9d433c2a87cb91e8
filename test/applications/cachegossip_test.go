//go:build e2e && linux

package applications

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"klatch/internal/appcache"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// testGossipOff turns gossip off on one node at a time, and then on again, under random loads and invalidations. Nodes
// without gossip cannot replicate, but neither they nor a mixed cluster may serve an old value.
func testGossipOff(t *testing.T, s *cacheSite, seed uint64) {
	s.scatter(t)
	random, sessions := rand.New(rand.NewPCG(seed, 0)), s.newSessions(t)
	roll := func(name string, flags ...string) {
		for _, i := range random.Perm(len(s.started)) {
			m := s.started[i]
			s.phase(t, m.Name+" turns gossip "+name, func() {
				s.restart(t, m, flags...)
				s.await(t, "invalidations", 30)
			})
		}
	}
	s.underRequests(t, seed, sessions, func() {
		roll("off", "--gossip", "off")
		victim := pick(random, s.started...)
		s.phase(t, "a node is paused", func() {
			victim.Pause()
			endureFault(random)
			victim.Resume()
		})
		s.phase(t, "a node loses the store", func() {
			defer disconnectStore(victim)()
			endureFault(random)
		})
		s.phase(t, "no node gossips", func() { s.await(t, "invalidations", 50) })
	})
	testWithoutGossip(t, s)
	s.scatter(t)
	s.underRequests(t, seed+1, sessions, func() {
		roll("on")
		s.settle(t)
	})
}

// testFirstMissWithoutGossip reads without a load function on nodes without gossip, before anything is invalidated.
func testFirstMissWithoutGossip(t *testing.T, s *cacheSite) {
	for _, m := range s.started {
		s.restart(t, m, "--gossip", "off")
	}
	s.waitForMetric(t, 1, "klatch_application_cache_role", `role="apart"`)
	h, missing := s.begin(t, 0, inRequest), product(s.newRow())
	defer h.end()
	if got, ok, err := h.call(opRead, missing, cachedValue{}); ok || err != nil {
		t.Errorf("VIOLATION: the first get = %v, %t, %v, want a miss", got, ok, err)
	}
	if _, _, err := h.call(opSet, missing, cachedValue{Load: "loaded"}); err != nil && h.knowsMisses() {
		t.Errorf("VIOLATION: a set after that miss has failed: %v", err)
	}
}

// await waits until a statistic of the random requests has grown.
func (s *cacheSite) await(t *testing.T, name string, growth int) {
	t.Helper()
	want := s.shop.count(name) + growth
	testkit.WaitFor(t, testcluster.Timeout, "more "+name, func() bool { return s.shop.count(name) >= want })
}

// Each node without gossip caches loads, and sees the invalidations of the others. It refuses a plain set, which they
// would miss.
func testWithoutGossip(t *testing.T, s *cacheSite) {
	const server = 1 // it goes through the network
	for i, reader := range s.started {
		row := s.newRow()
		s.route(t, reader, nil)
		testcluster.Eventually(t, func() error {
			if s.read(t, server, product(row)) > 0 {
				return errors.New("the server has loaded the value, want a hit")
			}
			return nil
		})
		s.route(t, s.started[(i+1)%len(s.started)], nil)
		check(t, s.change(t, server, row, byTag))
		s.route(t, reader, nil)
		s.readEverywhere(t, product(row))
	}
	if offers(s.application, opSet) {
		h := s.begin(t, server, inRequest)
		defer h.end()
		_, _, err := h.call(opSet, product(s.newRow()), cachedValue{Load: "written"})
		if err == nil || !strings.Contains(err.Error(), appcache.ErrNotReplicated.Error()) {
			t.Errorf("VIOLATION: a set has returned the error %v, want %v", err, appcache.ErrNotReplicated)
		}
	}
}
