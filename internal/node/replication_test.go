package node_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/config"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/testkit"
)

var visitorsTable = flag.Bool("visitors.table", false,
	"make TestVisitorsRarelyCauseStoreReads log its figures for several think times, with and without replication")

// inReplicatingRig is like inConfiguredRig, but waits until the streams are open and the first barriers are past.
func inReplicatingRig(t *testing.T, nodes int, configure func(*config.Config), test func(r *rig)) {
	t.Helper()
	inConfiguredRig(t, nodes, configure, func(r *rig) {
		time.Sleep(3 * time.Second)
		test(r)
	})
}

// storeReads returns how many records the running nodes have read for requests, and in the background.
func (r *rig) storeReads() (misses, revalidated uint64) {
	for _, n := range r.nodes {
		if n.running() != nil {
			stats := n.near()
			misses, revalidated = misses+stats.Misses-stats.Joins, revalidated+stats.Revalidated
		}
	}
	return misses, revalidated
}

func TestReplicasServeEveryKind(t *testing.T) {
	t.Parallel()
	inReplicatingRig(t, 2, nil, func(r *rig) {
		kinds := r.cacheEachKind()
		// Two sessions, a user, a document and a register.
		if used := r.nodes[1].near().ReplicasUsed; used != 5 {
			r.t.Errorf("%d replicas were used, want 5", used)
		}
		r.nodes[0].removeAll(kinds)
		r.nodes[1].wantServed(kinds, false)
	})
}

func TestReplicasCarryTheCASOfTouchesAndLocks(t *testing.T) {
	t.Parallel()
	inReplicatingRig(t, 2, func(c *config.Config) { c.Session.Idle = time.Minute }, func(r *rig) {
		first, other := r.nodes[0], r.nodes[1]
		id, sessions := first.create("created"), first.running().sessions
		for _, write := range []func(){
			func() {
				time.Sleep(10 * time.Second) // over a tenth of the idle timeout
				first.load(id, sessiondb.LoadOptions{})
			},
			func() {
				lease, err := sessions.Acquire(r.t.Context(), id, locks.Options{})
				noError(r.t, err)
				lease.Release(r.t.Context())
			},
		} {
			write()
			time.Sleep(time.Second)
			other.write(id, time.Now().String())
			time.Sleep(time.Second)
		}
		if reads := first.faults.readsOf(id) + other.faults.readsOf(id); reads != 0 {
			r.t.Errorf("the session was read from the store %d times, want 0", reads)
		}
	})
}

func TestStickySessionsAreReplicatedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for policy, want := range map[config.Replication]uint64{config.ReplicateAuto: 0, config.ReplicateAlways: 1} {
		configure := func(c *config.Config) { c.Session.Sticky, c.Near.Replication = true, policy }
		inReplicatingRig(t, 2, configure, func(r *rig) {
			r.nodes[0].create("v")
			time.Sleep(time.Second)
			if got := r.nodes[1].near().ReplicasAccepted; got != want {
				r.t.Errorf("policy %d: %d replicas, want %d", policy, got, want)
			}
		})
	}
}

func TestReplicationFollowsTheUseByPeers(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	inReplicatingRig(t, 3, func(c *config.Config) { c.Near.MaxBytes = 16 << 20 }, func(r *rig) {
		const keys = 250 // written once per second
		writer, readers := r.nodes[0], r.nodes[1:]
		value := strings.Repeat("x", 12<<10)
		// withheld returns the writes of the last second that were not replicated.
		withheld := func(seconds int, read bool) (n uint64) {
			for range seconds {
				n = writer.near().ReplicasWithheld
				for i := range keys {
					key := fmt.Sprint(i)
					for _, reader := range readers {
						if read {
							noError(r.t, second(reader.running().registers.get(r.t.Context(), key, record.Local)))
						}
					}
					noError(r.t, writer.running().registers.set(r.t.Context(), key, value))
					time.Sleep(time.Second / keys)
				}
			}
			return writer.near().ReplicasWithheld - n
		}
		if got := withheld(20, false); got < keys*9/10 {
			r.t.Errorf("%d of %d writes that no peer reads were withheld, want nearly all", got, keys)
		}
		if got := withheld(15, true); got != 0 {
			r.t.Errorf("%d of %d writes that the peers read were withheld, want none", got, keys)
		}
	})
}

func TestNodesStayWarmWhenAPeerFails(t *testing.T) {
	t.Parallel()
	inReplicatingRig(t, 3, nil, func(r *rig) {
		ids := make([]string, 200)
		for i := range ids {
			ids[i] = r.nodes[0].create("v")
			// A peer drops the replicas of overlapping writes if the hashes of their keys collide.
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		barriers := r.nodes[1].near().Barriers
		r.nodes[0].crash()
		time.Sleep(30 * time.Second)
		for _, n := range r.nodes[1:] {
			for _, id := range ids {
				n.read(id, record.Session)
			}
		}
		if misses, _ := r.storeReads(); misses != 0 || r.nodes[1].near().Barriers == barriers {
			r.t.Errorf("%d requests read the store, with %+v; want none despite a barrier", misses, r.nodes[1].near())
		}
	})
}

// Logged-in visitors think for a minute, send each request to a random node, and write in one of five. To save CPU
// time, the think time, the idle timeout and the maximum age are divided by 30, except for the table.
func TestVisitorsRarelyCauseStoreReads(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, nodes := range []int{3, 8} {
		if got := readsPerRequest(t, nodes, config.ReplicateAuto, time.Minute, 30); got > 0.05 {
			t.Errorf("%d nodes: %.3f records read per request, want at most 0.05", nodes, got)
		}
	}
	if !*visitorsTable {
		return
	}
	for _, think := range []time.Duration{10 * time.Second, time.Minute} {
		off := readsPerRequest(t, 3, config.ReplicateOff, think, 1)
		auto := readsPerRequest(t, 3, config.ReplicateAuto, think, 1)
		t.Logf("think time %s: %.3f records read per request, and %.3f without replication", think, auto, off)
	}
}

// readsPerRequest returns the records read per request over two maximum ages, including those in the background. The
// visitors arrive during an earlier one. All these times are divided by speed.
func readsPerRequest(t *testing.T, nodes int, policy config.Replication, think, speed time.Duration) (reads float64) {
	defaults := config.Default()
	maxAge := defaults.Near.MaxAge / speed
	configure := func(c *config.Config) {
		c.Near.Replication = policy
		c.Near.MaxAge = maxAge
		c.Near.MaxBytes = 16 << 20
		c.Session.Idle = defaults.Session.Idle / speed
	}
	inReplicatingRig(t, nodes, configure, func(r *rig) {
		misses, revalidated := r.visit(30, think/speed, maxAge, 3*maxAge)
		reads = misses + revalidated
	})
	return reads
}

// visit simulates visitors with exponentially distributed think times, and returns the store reads per request after
// the warm-up.
func (r *rig) visit(visitors int, think, warmUp, lasts time.Duration) (misses, revalidated float64) {
	var requests atomic.Int64
	var running sync.WaitGroup
	ctx, until := r.t.Context(), time.Now().Add(lasts)
	for i := range visitors {
		running.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(i)))
			node := func() *sessiondb.Manager { return r.nodes[random.IntN(len(r.nodes))].running().sessions }
			time.Sleep(1 + time.Duration(random.Float64()*float64(warmUp)))
			s, err := node().Create(ctx, sessiondb.Draft{User: fmt.Sprint("user", i)})
			for err == nil {
				pause := time.Duration(random.ExpFloat64() * float64(think))
				if pause > time.Until(until) {
					return
				}
				time.Sleep(pause)
				sessions := node()
				s, err = sessions.Load(ctx, s.ID(), sessiondb.LoadOptions{After: s.Version()})
				if n := requests.Add(1); err == nil && random.IntN(5) == 0 {
					time.Sleep(time.Duration(n % 2)) // the touch wins half of its races with a save
					s.Set("value", sessiondb.Bytes(fmt.Append(nil, n)))
					err = sessions.Commit(ctx, s, sessiondb.Request{})
				}
			}
			r.t.Error(err)
		})
	}
	time.Sleep(warmUp)
	early := requests.Load()
	earlyMisses, earlyRevalidated := r.storeReads()
	running.Wait()
	m, v := r.storeReads()
	counted := float64(requests.Load() - early)
	return float64(m-earlyMisses) / counted, float64(v-earlyRevalidated) / counted
}
