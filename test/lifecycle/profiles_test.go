//go:build e2e && linux

package lifecycle

import (
	"flag"
	"slices"
	"testing"
	"time"
)

var soakDuration = flag.Duration("duration", time.Hour, "how long the soak profile runs")

// TestLifecycle simulates years of operation: routine operations and all tolerable faults, on an aged store.
func TestLifecycle(t *testing.T) {
	release := reserveCPU(t, onCluster.quarters()) // ahead of the other tests, since all seeds wait for the aging
	t.Parallel()
	var aged *image
	p := profile{
		name:   "lifecycle",
		stores: allStores,
		boot: func(s *site) {
			s.configureAtRandom()
			if s.kind == onCluster {
				s.bootFrom(aged)
			} else {
				s.boot()
				s.ageDatabase()
			}
		},
		workloads: []workload{boundedCounters, growingCounters, deletions},
		actions:   slices.Concat(operations, faults),
		adapt:     withCouchbaseFaults,
		finish: func(s *site) {
			if s.kind != onCluster {
				return
			}
			s.awaitTolerance()
			if s.seed%3 == 0 && s.allowed(moveToPostgres) {
				s.perform(moveToPostgres)
			}
		},
	}
	if slices.ContainsFunc(parseSeeds(t, *seeds), func(seed uint64) bool { return p.storeOf(seed) == onCluster }) {
		aged = agedCluster(t)
	}
	release()
	p.run(t)
}

// TestChaos injects brief process and network faults while clients contend for a few sessions and locks. After each
// fault it checks the history of their requests.
func TestChaos(t *testing.T) {
	t.Parallel()
	shared := named("^kill a server$|lose its disk|kill all|pause|partition|packet loss", faults...)
	profile{
		name:   "chaos",
		stores: allStores,
		boot: func(s *site) {
			s.flags = append(s.flags, "--drain-grace=0s", "--session.locking=exclusive",
				"--session.mode="+pick(s, "non-sticky", "sticky"))
			s.configureAtRandom()
			s.boot()
			if s.seed%10 >= 5 { // half of the seeds have five servers
				s.add(2)
			}
			s.awaitHealthy()
		},
		workloads: []workload{boundedCounters, contendedCounter},
		actions: wrapped(func(s *site, fault action) {
			s.faultDuration = pick(s, time.Second, 4*time.Second, longFault)
			s.checkHistoryOf(fault)
		}, slices.Concat(shared, chaosFaults)...),
	}.run(t)
}

// TestSoak runs clients of every service on the embedded store, with a fault about once a minute. The use of each
// resource must level off. Restarts hide leaks, so the first node is only paused and partitioned.
func TestSoak(t *testing.T) {
	if *soakDuration < 3*soakWarmUp {
		t.Fatalf("-duration is %s, but it takes %s to judge whether the curves level off", *soakDuration, 3*soakWarmUp)
	}
	if len(parseSeeds(t, *seeds)) != 1 {
		t.Fatalf("-seeds is %s, but soak.csv holds the samples of only one seed", *seeds)
	}
	origin := startOrigin(t)
	profile{
		name:   "soak",
		stores: []storeKind{onCluster},
		boot: func(s *site) {
			s.realSizes = true
			// Abandoned sessions expire and the HTTP cache fills up well within soakWarmUp.
			s.flags = append(s.flags, "--memory=512MiB", "--cache.max-bytes=4MiB", "--session.idle=2m",
				"--session.locking=exclusive", "--proxy=0.0.0.0"+proxyPort, "--origin=unix:"+origin.socket)
			s.boot()
		},
		workloads: []workload{boundedCounters, contendedCounter, origin.pages, mixedLoad, resourceCurves},
		actions: wrapped(func(s *site, fault action) {
			s.sleep(time.Duration(25+s.random.IntN(50)) * time.Second)
			s.faultDuration = pick(s, time.Second, 4*time.Second, longFault)
			fault.run(s)
			s.awaitHealthy()
		}, slices.Concat(named("pause|isolate", faults...), soakFaults)...),
		duration: *soakDuration,
	}.run(t)
}
