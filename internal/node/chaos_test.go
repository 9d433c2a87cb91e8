package node_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/config"
	"klatch/internal/record/quota"
	"klatch/internal/storage/encryption"
	"klatch/internal/tenant"
	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
)

var (
	chaosRuns = flag.Int("chaos.runs", 4, "how many seeds TestChaos tries with each workload")
	chaosSeed = flag.Uint64("chaos.seed", 1, "the first seed that it tries")
	chaosDump = flag.String("chaos.dump", "", "where TestChaos/records writes the history of a run that failed")
)

const (
	// lag is the staleness bound, which must hold even under faults.
	lag = 3 * time.Second
	// chaosTime is the duration of a run in virtual time.
	chaosTime = 20 * time.Second
)

// TestChaos is the simulated fault driver. It runs each workload against whole nodes under random faults, and the
// workload checks its guarantees. Afterwards the cluster must serve, and keep nothing of the run. A violation is
// reported as "found by" a check, which test/mutants.sh looks for.
//
// To replay a failure, use -chaos.seed N -chaos.runs 1. The seed determines the faults, the fate of each packet and the
// client operations, but not the order of goroutines that wake at the same instant.
func TestChaos(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, workload := range map[string]func(*simulation){
		"records":     recordWorkload,
		"late-writes": lateWriteWorkload,
		"purges":      purgeWorkload,
		"latest":      latestWorkload,
		"links":       linkWorkload,
	} {
		t.Run(name, func(t *testing.T) {
			failed := t.Failed
			for seed := *chaosSeed; seed < *chaosSeed+uint64(*chaosRuns); seed++ {
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
					t.Parallel()
					if failed() {
						return // one failure is enough to read
					}
					synctest.Test(t, func(t *testing.T) {
						s := newSimulation(t, seed)
						workload(s)
						s.wantReadyNodesToServe()
						s.wantNothingLeft()
					})
				})
			}
		})
	}
}

// simulation is the run of one seed. A workload configures the rig, calls begin, starts its clients, calls inject, and
// then checks what the clients have seen.
type simulation struct {
	*rig
	seed       uint64
	random     *rand.Rand // not for clients, which run concurrently
	conditions netsim.Conditions
	began      time.Time
	until      time.Time // when the clients stop
	initial    inventory
	clients    sync.WaitGroup
	clockError atomic.Int64    // nanoseconds by which jumpClock may prolong a lifetime that begins now
	log        strings.Builder // printed on failure
}

var healthyNetwork = netsim.Conditions{Delay: 200 * time.Microsecond}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{seed: seed, random: rand.New(rand.NewPCG(seed, 0))}
	s.conditions = someConditions(s.random)
	s.rig = makeRig(t, 3+s.random.IntN(3), netsim.Options{Seed: seed, Conditions: healthyNetwork})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.log.String())
		}
	})
	return s
}

func someConditions(random *rand.Rand) netsim.Conditions {
	return netsim.Conditions{
		Loss:      []float64{0, 0.02, 0.1, 0.3}[random.IntN(4)],
		Duplicate: []float64{0, 0.1}[random.IntN(2)],
		Delay:     time.Duration(random.Int64N(int64(3 * time.Millisecond))),
		Jitter:    time.Duration(random.Int64N(int64(20 * time.Millisecond))),
	}
}

// begin forms a cluster with encryption, quotas and two tenants on a healthy network, and then degrades the network.
func (s *simulation) begin() {
	key := aSecret(9).Encode()
	keyFile := tempFile(s.t, key)
	var err error
	s.storeKeys, err = encryption.Parse([]byte(key))
	noError(s.t, err)
	ofWorkload := s.configure
	s.configure = func(c *config.Config) {
		c.StoreKeyFile = keyFile
		c.Quota = quota.Limits{Sessions: 1 << 20, Documents: 1 << 20, Idempotency: 1 << 20}
		if ofWorkload != nil {
			ofWorkload(c)
		}
	}
	s.start()
	shop := tenant.Draft{Name: shopSite.tenant, Hosts: []string{shopSite.host}, Settings: map[string]string{
		"session.idle":   "336h",
		"quota.sessions": pick(s.random, "2KiB", "1MiB", "1MiB"), // the small one refuses some sessions
	}}
	noError(s.t, second(s.nodes[0].running().tenants.Put(s.t.Context(), tenant.Condition{}, shop)))
	time.Sleep(time.Second) // until the nodes have loaded the tenant and connected their streams
	s.openPrivateConnections()
	s.initial = s.takeInventory()

	s.network.SetConditions(s.conditions)
	s.began = time.Now()
	s.until = s.began.Add(chaosTime)
	s.logf("%d nodes, sticky %t, %+v", len(s.nodes), s.sticky, s.conditions)
}

// inject injects random faults, one at a time, until the clients have stopped. It leaves the cluster whole.
func (s *simulation) inject(faults ...fault) {
	for time.Now().Before(s.until) {
		nodes := slices.Clone(s.nodes)
		s.random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		duration := upTo(s.random, 6*time.Second)
		faults[s.random.IntN(len(faults))](s, nodes, duration)
		time.Sleep(upTo(s.random, time.Second))
		s.restartStopped()
	}
	s.clients.Wait()
	s.heal()
}

// heal repairs the network, and waits until the cluster is whole.
func (s *simulation) heal() {
	s.network.SetConditions(healthyNetwork)
	s.await(time.Minute, "the cluster heals", func() bool {
		s.restartStopped()
		return s.isWhole()
	})
}

// restartStopped restarts the nodes that have yielded to a namesake, as a service manager would.
func (s *simulation) restartStopped() {
	for _, n := range s.nodes {
		if err := n.running().public.Err(); isNameTaken(err) {
			s.logf("%s has stopped, and is restarted: %v", n.name, err)
			n.leave()
			n.start()
		}
	}
}

func (s *simulation) logf(format string, args ...any) {
	fmt.Fprintf(&s.log, "\n%8.3fs %s", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// upTo returns a random duration below limit.
func upTo(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit)))
}
