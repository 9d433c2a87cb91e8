package couchbase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/test/couchbase/cbnode"
)

// monitored is a store behind its circuit breaker, as a node uses it.
type monitored struct {
	*monitor.Store
	t        *testing.T
	problems *health.Problems
	log      *observer.ObservedLogs
	keys     []proto.Key // one in each vBucket
}

const vbuckets = 24

func startMonitored(t *testing.T, servers, replicas int) (*cbnode.Cluster, *monitored) {
	return startMonitoredWith(t, servers, replicas, "kv-timeout=1s&start-wait=20s")
}

func startMonitoredWith(t *testing.T, servers, replicas int, parameters string) (*cbnode.Cluster, *monitored) {
	cluster := startNode(t, cbnode.Options{Servers: servers, Replicas: replicas, VBuckets: vbuckets})
	core, log := observer.New(zap.WarnLevel)
	m := &monitored{t: t, problems: health.New(zap.New(core)), log: log}
	driver := open(t, options(t, cluster, parameters))
	m.Store = monitor.New(monitor.Options{Store: driver, Probe: key("probe"), Problems: m.problems})
	t.Cleanup(m.Close)
	for i := 0; len(m.keys) < vbuckets; i++ {
		if k := key(strconv.Itoa(i)); cluster.VBucket(k.Wire()) == len(m.keys) {
			m.keys = append(m.keys, k)
		}
	}
	return cluster, m
}

// problem returns the text of a problem, or "".
func (m *monitored) problem(kind health.Kind) string {
	for _, p := range m.problems.Now() {
		if p.Kind == kind {
			return p.Text
		}
	}
	return ""
}

// awaitProblem waits until a problem and the log contain the text or, for "", until the problem is gone.
func (m *monitored) awaitProblem(kind health.Kind, want string) {
	m.t.Helper()
	testkit.Eventually(m.t, maxWait, func() error {
		got := m.problem(kind)
		if !strings.Contains(got, want) || want == "" && got != "" {
			return fmt.Errorf("%s = %q, want %q", kind.Name, got, want)
		}
		if want != "" && m.log.FilterMessageSnippet(want).Len() == 0 {
			return fmt.Errorf("the log does not contain %q", want)
		}
		return nil
	})
}

// wantFailures reads and writes in every vBucket. A failure must be a refusal, which does not wait for a timeout.
func (m *monitored) wantFailures(wantReads, wantWrites int) {
	m.t.Helper()
	count := func(err error) int {
		if err == nil || errors.Is(err, store.ErrNotFound) {
			return 0
		}
		if _, refused := errors.AsType[*store.RefusedError](err); !refused {
			m.t.Fatalf("got %v, want a refusal", err)
		}
		return 1
	}
	var reads, writes int
	for _, k := range m.keys {
		_, err := m.Get(m.t.Context(), k)
		reads += count(err)
		_, err = m.Put(m.t.Context(), k, []byte("v"), hourly(store.Any))
		writes += count(err)
	}
	if reads != wantReads || writes != wantWrites {
		m.t.Errorf("%d reads and %d writes failed, want %d and %d", reads, writes, wantReads, wantWrites)
	}
	testkit.Eventually(m.t, maxWait, func() error {
		got := m.problem(health.StorePartial)
		if writes > 0 && !strings.Contains(got, fmt.Sprintf("on %d of", writes)) {
			return fmt.Errorf("%d writes failed, but the problem is %q", writes, got)
		}
		return nil
	})
}

// TestServerFailureIsPartial takes one of three servers through a failure, its failover and a rebalance.
func TestServerFailureIsPartial(t *testing.T) {
	t.Parallel()
	faults := map[string]func(*cbnode.Server) error{ // by the text that names them
		"is unreachable":   func(s *cbnode.Server) error { s.Crash(); return nil },
		"no response":      func(s *cbnode.Server) error { s.Freeze(); return nil },
		"is still loading": func(s *cbnode.Server) error { s.Crash(); return s.RestartIn(cbnode.WarmingUp) },
		"has no bucket":    func(s *cbnode.Server) error { s.Crash(); return s.RestartIn(cbnode.NoBucket) },
	}
	const third = vbuckets / 3
	for cause, inject := range faults {
		for replicas := 1; replicas <= 2; replicas++ {
			t.Run(fmt.Sprintf("%s/%d replicas", cause, replicas), func(t *testing.T) {
				t.Parallel()
				cluster, m := startMonitored(t, 3, replicas)
				m.wantFailures(0, 0)
				withoutMajority, advice := 0, ""
				if replicas == 1 {
					withoutMajority, advice = 2*third, "rebalance"
				}

				victim := cluster.Server(replicas - 1)
				if err := inject(victim); err != nil {
					t.Fatal(err)
				}
				m.awaitProblem(health.StorePartial, cause)
				m.awaitProblem(health.StorePartial, victim.Address())
				m.wantFailures(third, cmp.Or(withoutMajority, third))

				victim.FailOver()
				if replicas == 2 {
					m.wantFailures(0, 0) // before the client has polled the cluster map
				}
				m.awaitProblem(health.StorePartial, advice)
				m.wantFailures(0, withoutMajority)

				victim.Stop()
				cluster.Rebalance()
				m.awaitProblem(health.StorePartial, "")
				m.awaitProblem(health.StoreUnsafe, "writes would stop after a failover")
				m.wantFailures(0, 0)
				for _, kind := range []health.Kind{health.StoreDown, health.StoreReadOnly} {
					if got := m.log.FilterField(zap.String("problem", kind.Name)).All(); len(got) > 0 {
						t.Errorf("the breaker opened: %s", got[0].Message)
					}
				}
			})
		}
	}
}

// TestDiagnosisPredictsFailover checks for each layout that the store reports no problem only if all writes work, also
// after a failover.
func TestDiagnosisPredictsFailover(t *testing.T) {
	t.Parallel()
	for servers := 1; servers <= 4; servers++ {
		for replicas := range 4 {
			t.Run(fmt.Sprintf("%d servers/%d replicas", servers, replicas), func(t *testing.T) {
				t.Parallel()
				cluster, m := startMonitored(t, servers, replicas)
				switch {
				case replicas == 3, servers == 1 && replicas > 0:
					m.awaitProblem(health.StorePartial, "or none on a single server")
					m.wantFailures(0, vbuckets)
					return
				case servers > 1 && (servers < 3 || replicas < 2):
					m.awaitProblem(health.StoreUnsafe, "a failover")
					m.wantFailures(0, 0)
					return
				}
				if got := open(t, options(t, cluster, slowMachine)).Diagnose(); got != (store.Diagnosis{}) {
					t.Errorf("Diagnose() = %+v, want nothing", got)
				}
				if servers > 1 {
					cluster.Server(0).FailOver()
					m.awaitProblem(health.StoreUnsafe, "rebalance")
				}
				m.wantFailures(0, 0)
			})
		}
	}
}

func TestFullBucketAcceptsDeletes(t *testing.T) {
	t.Parallel()
	for servers, replicas := range map[int]int{1: 0, 3: 2} {
		t.Run(fmt.Sprint(servers, " servers"), func(t *testing.T) {
			t.Parallel()
			cluster, m := startMonitored(t, servers, replicas)
			revisions := map[proto.Key]store.CAS{}
			for _, k := range m.keys {
				cas, err := m.Put(t.Context(), k, nil, hourly(store.Absent))
				if err != nil {
					t.Fatal(err)
				}
				revisions[k] = cas
			}
			cluster.SetFull(true)
			for k, cas := range revisions {
				if _, err := m.Put(t.Context(), k, nil, hourly(cas)); !errors.Is(err, store.ErrNoSpace) {
					t.Fatalf("Put = %v, want ErrNoSpace", err)
				}
			}
			m.awaitProblem(health.StoreReadOnly, "out of memory")
			for k, cas := range revisions {
				if err := m.Delete(t.Context(), k, cas); err != nil {
					t.Fatalf("Delete = %v, want nil", err)
				}
			}
			cluster.SetFull(false)
			m.awaitProblem(health.StoreReadOnly, "")
			m.wantFailures(0, 0)
		})
	}
}

// TestFailingWritesAreReported has one server that responds to probes, but completes no write, as with a hung disk.
func TestFailingWritesAreReported(t *testing.T) {
	t.Parallel()
	cluster, m := startMonitored(t, 3, 2)
	victim := cluster.Active(m.keys[0].Wire())
	cluster.SetHook(cbnode.OnWrites(func(r cbnode.Request) cbnode.Action {
		if cluster.Server(r.Server) == victim {
			return cbnode.Action{Fault: cbnode.DropRequest}
		}
		return cbnode.Action{}
	}))
	put := func(ctx context.Context) error {
		_, err := m.Put(ctx, m.keys[0], nil, hourly(store.Absent))
		return err
	}
	if err := put(t.Context()); !errors.Is(err, store.ErrAmbiguous) || !errors.Is(err, store.ErrPartial) {
		t.Fatalf("Put = %v, want ErrAmbiguous and ErrPartial", err)
	}
	testkit.WaitFor(t, maxWait, "a refusal while an abandoned write is in flight", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, refused := errors.AsType[*store.RefusedError](put(ctx))
		return refused
	})
	m.awaitProblem(health.StorePartial, "requests to "+victim.Address()+" fail")
	if got := m.problem(health.StoreReadOnly); got != "" {
		t.Errorf("the breaker opened: %s", got)
	}
	cluster.SetHook(nil)
	m.awaitProblem(health.StorePartial, "")
}

func TestChangingReplicasFailsNoWrite(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ from, to int }{{0, 1}, {0, 2}, {1, 2}, {2, 0}} {
		t.Run(fmt.Sprint(c.from, " to ", c.to), func(t *testing.T) {
			t.Parallel()
			cluster, m := startMonitoredWith(t, 3, c.from, slowMachine)
			cluster.SetReplicas(c.to)
			starting := open(t, options(t, cluster, slowMachine))
			if _, err := starting.Put(t.Context(), key("k"), nil, hourly(store.Any)); err != nil {
				t.Errorf("Put before the rebalance = %v, want nil", err)
			}
			cluster.BeginRebalance(vbuckets / 2)
			m.wantFailures(0, 0)
			awaitProbes(t, cluster, 12)
			m.wantFailures(0, 0)
			cluster.Rebalance()
			m.wantFailures(0, 0)
			if got := m.log.FilterField(zap.String("problem", health.StorePartial.Name)).All(); len(got) > 0 {
				t.Errorf("got the problem %q, want none", got[0].Message)
			}
		})
	}
}

// awaitProbes waits until the servers have received n more probes in all.
func awaitProbes(t *testing.T, cluster *cbnode.Cluster, n uint64) {
	t.Helper()
	before := cluster.Requests(memd.CmdCollectionsGetID)
	testkit.WaitFor(t, maxWait, "probes", func() bool { return cluster.Requests(memd.CmdCollectionsGetID) >= before+n })
}

func TestRebalanceIsNamedAsCause(t *testing.T) {
	t.Parallel()
	statuses := []memd.StatusCode{memd.StatusSyncWriteAmbiguous, memd.StatusTmpFail, memd.StatusDurabilityImpossible}
	for _, status := range statuses {
		t.Run(status.String(), func(t *testing.T) {
			t.Parallel()
			cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: 2})
			s := open(t, options(t, cluster, slowMachine))
			cluster.SetHook(cbnode.OnWrites(cbnode.Always(cbnode.Action{Fault: cbnode.Refuse, Status: status})))
			await := func(want bool) {
				t.Helper()
				testkit.Eventually(t, maxWait, func() error {
					_, _ = s.Put(t.Context(), key("k"), nil, hourly(store.Absent))
					if got := s.Diagnose().Partial; got == "" || strings.Contains(got, "is rebalancing") != want {
						return fmt.Errorf("the problem is %q, want one that names a rebalance: %t", got, want)
					}
					return nil
				})
			}
			cluster.BeginRebalance(0)
			await(true)
			cluster.Rebalance()
			await(false)
		})
	}
}

// A write that is in flight when its server restarts meets the warmup, whose status is that of a full bucket.
func TestWarmupIsNotMistakenForFullBucket(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{})
	s := open(t, options(t, cluster, slowMachine))
	awaitProbes(t, cluster, 2)
	var warming atomic.Bool
	restart := sync.OnceFunc(func() {
		cluster.Server(0).SetPhase(cbnode.WarmingUp)
		warming.Store(true)
		for s.Writable(key("k")) == nil && t.Context().Err() == nil {
			time.Sleep(time.Millisecond)
		}
	})
	cluster.SetHook(func(r cbnode.Request) cbnode.Action {
		if r.Writes() {
			restart()
		} else if r.Command == memd.CmdCollectionsGetID && warming.Swap(false) {
			return cbnode.Action{Fault: cbnode.CloseBefore} // the probe's connection
		}
		return cbnode.Action{}
	})
	_, err := s.Put(t.Context(), key("k"), nil, hourly(store.Absent))
	if errors.Is(err, store.ErrFull) || !strings.Contains(fmt.Sprint(err), "still loading") {
		t.Errorf("Put = %v, want the warmup as the cause", err)
	}
}

// In a named collection, a server reveals its warmup only on the vBuckets that it has loaded.
func TestWarmupIsDetectedInNamedCollection(t *testing.T) {
	t.Parallel()
	for name, phase := range map[string]cbnode.Phase{"early": cbnode.NoVBuckets, "late": cbnode.WarmingUp} {
		for i := range 3 {
			t.Run(fmt.Sprint(name, " on server ", i), func(t *testing.T) {
				t.Parallel()
				cluster := startNode(t, cbnode.Options{Servers: 3, Collections: []string{"klatch.records"}})
				s := open(t, options(t, cluster, slowMachine+inCollection))
				server := cluster.Server(i)
				server.Crash()
				if err := server.RestartIn(phase); err != nil {
					t.Fatal(err)
				}
				testkit.WaitFor(t, maxWait, "the warmup as the cause", func() bool {
					return strings.Contains(s.Diagnose().Partial, "still loading")
				})
				server.SetPhase(cbnode.Serving)
				testkit.WaitFor(t, maxWait, "the end of the problem", func() bool { return s.Diagnose().Partial == "" })
			})
		}
	}
}

// While no server has the bucket, gocb turns to the REST API for the cluster map, and would send the password along.
func TestMapIsFollowedAfterRestartOfAllServers(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cluster := startNode(t, cbnode.Options{})
	s := open(t, options(t, cluster, "start-wait=20s"))
	server := cluster.Server(0)
	server.Crash()
	if err := server.RestartIn(cbnode.NoBucket); err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, maxWait, "many attempts to connect", func() bool {
		return cluster.Requests(memd.CmdSelectBucket) > 80
	})
	server.SetPhase(cbnode.Serving)
	awaitError(t, s, store.ErrNotFound.Error())
	awaitProbes(t, cluster, 12)

	cluster.SetReplicas(1)
	cluster.Rebalance()
	testkit.WaitFor(t, maxWait, "the new map", func() bool { return s.Writable(key("k")) != nil })
}
