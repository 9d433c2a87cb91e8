package appcache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func together(steps ...func()) {
	var all sync.WaitGroup
	for _, step := range steps {
		all.Go(step)
	}
	all.Wait()
}

// during keeps up a fault for a while.
func during(d time.Duration, end func()) {
	time.Sleep(d)
	end()
}

// writeValues writes values that fill several pages, counters and small loads. It returns the function that reads them.
func (c *testCluster) writeValues() (verify func()) {
	padding := strings.Repeat("x", 20<<10)
	r := c.running()[0].begin()
	for i := range 30 {
		r.write(Set, keyScope(i), fmt.Sprint(padding, i), "stored", teaTag)
		r.write(Add, keyScope(fmt.Sprint("count", i)), "0", "stored")
		r.write(Incr, keyScope(fmt.Sprint("count", i)), "1", "1")
		r.fill(keyScope(fmt.Sprint("version", i)), fmt.Sprint("uuid", i))
	}
	return func() {
		c.t.Helper()
		nodes := c.running()
		for i := range 30 {
			r := nodes[i%len(nodes)].begin()
			r.want(keyScope(i), fmt.Sprint(padding, i))
			r.write(Incr, keyScope(fmt.Sprint("count", i)), "1", "2")
			r.want(keyScope(fmt.Sprint("version", i)), fmt.Sprint("uuid", i))
		}
	}
}

// incidents are the changes and single faults that lose nothing.
var incidents = map[string]func(c *testCluster){
	"join":                 func(c *testCluster) { c.join() },
	"join and leave again": func(c *testCluster) { c.join().leave() },
	"leader leaves":        func(c *testCluster) { c.nodes[0].leave() },
	"both holders leave":   func(c *testCluster) { together(c.nodes[0].leave, c.nodes[1].leave) },
	"rolling restart": func(c *testCluster) {
		for _, n := range c.running() {
			n.leave()
			c.join()
		}
	},
	"leader leaves, and then the next one crashes": func(c *testCluster) {
		c.nodes[0].leave()
		c.nodes[1].stop()
	},
	"leader crashes": func(c *testCluster) { c.nodes[0].stop() },
	"backup crashes, and then the leader": func(c *testCluster) {
		c.nodes[1].stop()
		c.settle()
		c.nodes[0].stop()
	},
	"leader pauses":         func(c *testCluster) { during(8*time.Second, c.pause(c.nodes[0])) },
	"backup pauses":         func(c *testCluster) { during(8*time.Second, c.pause(c.nodes[1])) },
	"both holders pause":    func(c *testCluster) { during(8*time.Second, c.pause(c.nodes[0], c.nodes[1])) },
	"leader is partitioned": func(c *testCluster) { during(20*time.Second, c.partition(c.nodes[0])) },
	"store is down":         func(c *testCluster) { during(20*time.Second, c.cutStore(c.nodes...)) },
	"all are starved": func(c *testCluster) {
		holders, other := c.pause(c.nodes[0], c.nodes[1]), c.pause(c.nodes[2])
		during(time.Minute, other)
		during(2*time.Second, holders)
	},
	"store goes back": func(c *testCluster) {
		restore := c.copyStore()
		c.join()
		c.nodes[0].leave()
		restore()
		during(time.Second, c.reportRollback)
		c.join()
	},
	"roster is corrupt": func(c *testCluster) {
		_, err := c.store.Put(c.t.Context(), rosterKey, []byte("{"), store.PutOptions{TTL: store.Forever})
		if err != nil {
			c.t.Error(err)
		}
		time.Sleep(time.Second)
		c.nodes[0].stop()
	},
}

func TestIncidentKeepsWrittenValuesAndResults(t *testing.T) {
	for name, incident := range incidents {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(t *testing.T, c *testCluster, key string) {
				verify, r := c.writeValues(), c.begin(0)
				r.write(Set, key, "0", "stored")
				incr, began := putOf(r.Header, Incr, itemOf(key, "1")), time.Now()
				r.send(incr)
				incident(c)
				c.settle()
				verify()
				last := c.running()[0]
				if got := last.checkFrom(r.Position); got.Reset || got.Everything {
					t.Errorf("Check = %+v, want the clients to keep their values", got)
				}
				if time.Since(began) < resultLifetime {
					if got := last.begin().send(incr); got != "1" {
						t.Errorf("a repeated incr = %s, want 1", got)
					}
				}
				last.begin().want(key, "1")
			})
		})
	}
}

func TestWritesStallOnlyBriefly(t *testing.T) {
	crash := func(n *testNode) {
		n.change(func() { n.isPoweredOff = true })
		n.stop()
	}
	for name, test := range map[string]struct {
		change func(*testCluster)
		stall  time.Duration
	}{
		"join":          {func(c *testCluster) { c.join() }, 100 * time.Millisecond},
		"leader leaves": {func(c *testCluster) { c.nodes[0].leave() }, 100 * time.Millisecond},
		"backup leaves": {func(c *testCluster) { c.nodes[1].leave() }, 100 * time.Millisecond},
		"store is down": {incidents["store is down"], 100 * time.Millisecond},
		"leader exits":  {func(c *testCluster) { c.nodes[0].stop() }, 3 * time.Second},
		"leader hangs":  {func(c *testCluster) { crash(c.nodes[0]) }, 4 * time.Second},
		"backup hangs":  {func(c *testCluster) { crash(c.nodes[1]) }, 4 * time.Second},
		// The larger side gets the caches.
		"leader is partitioned": {incidents["leader is partitioned"], 4 * time.Second},
		"backup is partitioned": {
			func(c *testCluster) { during(time.Minute, c.partition(c.nodes[1])) }, 4 * time.Second,
		},
	} {
		for _, size := range []int{3, 20} {
			t.Run(fmt.Sprint(name, "/", size), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := &testCluster{t: t, maxBytes: 16 << 20, delay: func() time.Duration { return time.Millisecond }}
					writer, longest := c.start(size).nodes[2], time.Duration(0)
					c.writeValues()
					together(func() { test.change(c) }, func() {
						for i, end := 0, time.Now().Add(6*time.Second); time.Now().Before(end); i++ {
							began := time.Now()
							writer.begin().write(Set, keyScope(fmt.Sprint("new", i)), "value", "stored")
							longest = max(longest, time.Since(began))
							time.Sleep(20 * time.Millisecond)
						}
					})
					if longest > test.stall {
						t.Errorf("a write has taken %v, want at most %v", longest, test.stall)
					}
				})
			})
		}
	}
}

func TestWriteMakesNoCallToTheStore(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, _ string) {
		before := c.store.Calls(fake.Get | writes)
		c.writeValues()
		c.invalidate(2, teaTag)
		if calls := c.store.Calls(fake.Get|writes) - before; calls != 0 {
			t.Errorf("%d calls to the store, want none", calls)
		}
		time.Sleep(10 * time.Second)
		if calls := c.store.Calls(fake.Get|writes) - before; calls > 21 {
			t.Errorf("%d calls to the store in ten seconds, want only the leader's reads", calls)
		}
	})
}

func TestYoungestNodeNeitherLeadsNorBacksUp(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, _ string) {
		young := c.join()
		c.nodes[0].leave()
		c.settle()
		if role, _ := young.Status(); role != Member {
			t.Errorf("the new node is the %s, want it to be a member", role)
		}
	})
}

func TestNodeWithoutAPIPurgesButIsNoMember(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).fill(key, "value")
		c.join(func(o *Options) { o.Serves = false })
		c.invalidate(3, key)
		c.begin(1).want(key, "load")
		if members := c.nodes[0].currentRoster().Members; len(members) != 3 {
			t.Errorf("the members are %v, want three", members)
		}
	})
}

func (n *testNode) wantUnavailable(when string) {
	t, header := n.c.t, Header{Name: products}
	t.Helper()
	_, checkErr := n.Check(t.Context(), tenant, CheckRequest{Application: "shop"})
	_, getErr := n.Get(t.Context(), tenant, GetRequest{header, []string{teaTag}, false, 2, nil})
	_, putErr := n.Put(t.Context(), tenant, putOf(header, Set, itemOf(keyScope(0), "value")))
	for _, err := range []error{checkErr, getErr, putErr} {
		if !errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: got %v, want ErrUnavailable", when, err)
		}
	}
}

func (n *testNode) wantProblem(kind health.Kind, want string) {
	n.c.t.Helper()
	time.Sleep(2 * tickEvery)
	problems := n.opts.Problems.Now()
	if len(problems) != 1 || problems[0].Kind != kind || !strings.Contains(problems[0].Text, want) {
		n.c.t.Errorf("the problems are %v, want %s with %q", problems, kind.Name, want)
	}
}

func TestOutageOfTheStoreEndsTheCachesOnlyAfterStaleIfError(t *testing.T) {
	onCluster(t, func(_ *testing.T, c *testCluster, key string) {
		heal := c.cutStore(c.nodes...)
		time.Sleep(staleIfError - time.Second)
		c.begin(2).write(Set, key, "value", "stored")
		time.Sleep(10 * time.Second)
		c.nodes[2].wantUnavailable("after stale-if-error")
		c.nodes[2].wantProblem(health.CacheUnavailable, "without the store")
		heal()
		time.Sleep(5 * time.Second)
		c.settle()
		c.begin(2).want(key, "value")
	})
}

// The other nodes can reach the store, and go on without the leader.
func TestLeaderWithoutStoreNeedsAllMembers(t *testing.T) {
	onCluster(t, func(_ *testing.T, c *testCluster, key string) {
		c.begin(0).write(Set, key, "old", "stored")
		defer c.cutStore(c.nodes[0], c.nodes[2])()
		defer c.partition(c.nodes[1])()
		time.Sleep(8 * time.Second)
		c.begin(1).write(Set, key, "new", "stored")
		c.nodes[0].wantUnavailable("at the former leader")
		c.nodes[2].wantUnavailable("at its member")
	})
}

func TestReplacedLoneNodeGetsNoLeaseFromItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 16<<20)
		resume := c.pause(c.nodes[0])
		defer c.cutStore(c.nodes[0])()
		time.Sleep(registrationTTL)
		other := c.join()
		defer c.partition(other)()
		time.Sleep(6 * time.Second)
		other.begin().write(Set, keyScope(0), "new", "stored")
		resume()
		time.Sleep(time.Second)
		c.nodes[0].wantUnavailable("after its pause")
	})
}

func TestLeaseCountsFromTheStartOfTheRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 16<<20)
		leader, read, replied := c.nodes[0], make(chan struct{}), make(chan struct{})
		leader.store.Inject(fake.Get, func(op *fake.Op) error {
			leader.store.Inject(fake.Get|writes, fake.Fail(store.ErrUnavailable))
			err := op.Apply()
			close(read)
			<-replied
			return err
		})
		<-read
		defer c.partition(leader)()
		time.Sleep(2 * time.Second)
		c.begin(1).write(Set, keyScope(0), "new", "stored")
		close(replied)
		synctest.Wait()
		leader.wantUnavailable("after a slow read")
	})
}

// A removed member goes on reading the roster that lists it, for as long as its lease allows.
func TestWriteWaitsOutTheLeaseOfARemovedMember(t *testing.T) {
	for victim := range 3 {
		onCluster(t, func(t *testing.T, c *testCluster, key string) {
			cutOff, writer := c.nodes[victim], c.nodes[(victim+1)%3]
			before := writer.begin().Position
			defer c.partition(cutOff)()
			var heal func()
			c.store.Inject(fake.Put, func(op *fake.Op) error {
				c.store.Inject(fake.Put, nil)
				heal = c.cutStore(cutOff)
				return op.Apply()
			})
			_, err := writer.Invalidate(t.Context(), tenant, InvalidateRequest{Scopes: []string{key}})
			if got, ok := cutOff.CarriedCheck(tenant, before); err != nil || ok {
				t.Errorf("node %d: Invalidate = %v, and then CarriedCheck = %+v, want no check", victim, err, got)
			}
			heal()
		})
	}
}

// The leader has crashed after sending a purge to only one of the other members.
func TestHalfSentWriteIsCompletedOrSuperseded(t *testing.T) {
	for _, deaf := range []int{1, 2} {
		onCluster(t, func(t *testing.T, c *testCluster, key string) {
			c.invalidate(0, teaTag)
			other, r := keyScope("other"), c.begin(2)
			heal := c.cut(link{c.nodes[0], c.nodes[deaf]})
			set := putOf(r.Header, Set, itemOf(key, "new"))
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if _, err := c.nodes[0].Put(ctx, tenant, set); err == nil {
				t.Error("the write has returned, want it to wait for all members")
			}
			seen := c.nodes[2].checkFrom(r.Position).Position
			c.nodes[0].stop()
			heal()
			c.settle()
			c.invalidate(1, other)
			if got := c.nodes[1].checkFrom(seen); got.Purged[other] == 0 {
				t.Errorf("Check = %+v, want a later epoch than the half-sent one", got)
			}
			if got := r.send(set); got != "stored" || c.nodes[2].checkFrom(r.Position).Purged[key] == 0 {
				t.Errorf("the repeated set = %s, want it to be stored, and the key to be purged", got)
			}
		})
	}
}

// A node finds itself in the roster both before and after a pause, because a late request has added it again.
func TestMemberThatWasRemovedMeanwhileForgetsItsLog(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		node, before := c.nodes[2], c.begin(2).Position
		resume := c.pause(node)
		defer c.partition(node)()
		c.invalidate(0, key)
		r := c.nodes[0].currentRoster()
		c.nodes[0].propose(t.Context(), r, r.with(node.opts.Self))
		resume()
		time.Sleep(6 * tickEvery)
		got, err := node.Check(t.Context(), tenant, CheckRequest{Position: before, Application: "shop"})
		if err == nil {
			t.Errorf("Check = %+v, want none without the leader's log", got)
		}
	})
}

func TestFounderWaitsForTheFormerMembersAndResetsTheClients(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		r := c.begin(2)
		late := putOf(r.Header, Set, itemOf(key, "abandoned"))
		c.nodes[0].stop()
		c.nodes[1].stop()
		for c.withRole(Leader) == nil {
			time.Sleep(10 * time.Millisecond)
		}
		founded := time.Now()
		first := Position{c.nodes[2].view.Load().log.source(tenant), c.nodes[2].currentRoster().Term}
		if _, ok := c.nodes[2].CarriedCheck(tenant, first); ok {
			t.Error("the founder has answered a check at once, want it to wait out a lease")
		}
		c.settle()
		if got := c.nodes[2].checkFrom(r.Position); !got.Reset || time.Since(founded) < leaseTime {
			t.Errorf("Check = %+v after %v, want a reset after a lease", got, time.Since(founded))
		}
		if reply, err := c.nodes[2].Put(t.Context(), tenant, late); err != nil || reply.Items[0].Status != Stale {
			t.Errorf("a write from before = %+v, %v, want it to be stale", reply, err)
		}
	})
}

// The rollback brings back the roster of a leader that has missed a write.
func TestRollbackDoesNotReviveARemovedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := newCluster(t, 2, 16<<20), keyScope(0)
		c.begin(0).write(Set, key, "old", "stored")
		restore, resume := c.copyStore(), c.pause(c.nodes[0])
		c.begin(1).write(Set, key, "new", "stored")
		c.nodes[1].stop()
		restore()
		resume()
		during(time.Second, c.reportRollback)
		c.settle()
		c.begin(0).wantMiss(key)
	})
}

// The former leader has lost the store, and learns nothing of the takeover.
func TestMemberRefusesItsFormerLeader(t *testing.T) {
	onCluster(t, func(_ *testing.T, c *testCluster, key string) {
		defer c.cutStore(c.nodes[0])()
		r := c.nodes[1].currentRoster()
		next := r.without(r.Members[0])
		next.Waits = true
		c.nodes[1].propose(c.t.Context(), r, next)
		c.begin(1).write(Set, key, "new", "stored")
		c.nodes[0].wantUnavailable("after the takeover")
	})
}

// The next backup's copy has no trace of the write, whose result has expired.
func TestLateAttemptIsStaleAtALaterLeader(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).write(Set, key, "0", "stored")
		r := c.begin(2)
		incr := putOf(r.Header, Incr, itemOf(key, "1"))
		r.send(incr)
		time.Sleep(2 * resultLifetime)
		c.nodes[0].leave()
		c.nodes[1].leave()
		if _, err := r.node.Put(t.Context(), tenant, incr); err != nil {
			t.Error(err)
		}
		c.begin(2).want(key, "1")
	})
}

func TestLeaderReservesMoreEpochs(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		leader := c.nodes[0]
		limit := leader.currentRoster().Limit
		leader.mu.Lock()
		leader.leader.commit(change{Tenant: tenant, Epoch: limit - 1}, time.Now())
		leader.mu.Unlock()
		c.invalidate(0, key)
		c.invalidate(0, key)
		before := c.begin(1)
		leader.stop()
		c.invalidate(1, teaTag)
		if got := c.nodes[2].checkFrom(before.Position); got.Purged[teaTag] <= before.Epoch || before.Epoch <= limit {
			t.Errorf("Check(%d) = %+v, want later epochs beyond %d", before.Epoch, got, limit)
		}
	})
}

// The store applies the proposal, and its reply is lost.
func TestLeavingLeaderServesNothingOnceItHasProposed(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		leader := c.nodes[0]
		r := leader.begin()
		r.write(Set, key, "old", "stored")
		proposed := make(chan struct{})
		c.store.Inject(fake.Put, func(op *fake.Op) error {
			c.store.Inject(fake.Put, nil)
			defer close(proposed)
			t.Cleanup(c.partition(leader))
			t.Cleanup(c.cutStore(leader))
			return op.Apply()
		})
		leader.BeginLeave()
		<-proposed
		c.begin(1).write(Set, key, "new", "stored")
		if got := r.get(key, false); got == "old" {
			t.Error("the former leader has served the old value")
		}
	})
}

func TestOnlyHolderReportsValuesThatNobodyHasTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 16<<20)
		c.writeValues()
		defer c.cutStore(c.nodes...)()
		if err := c.nodes[1].tryLeave(); err != nil {
			t.Errorf("the backup's Leave = %v, want success, since the leader has the values", err)
		}
		if err := c.nodes[0].tryLeave(); err == nil {
			t.Error("the leader's Leave has succeeded, want an error")
		}
	})
}

func TestNodesRefuseCallsBesideANodeWithoutRoster(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		r := c.begin(0)
		r.write(Set, key, "old", "stored")
		setForeign := func(nodes map[proto.Sender]proto.Caching) { c.nodes[0].change(func() { c.foreign = nodes }) }
		setForeign(map[proto.Sender]proto.Caching{{Node: "old"}: proto.CachingWithoutRoster})
		time.Sleep(time.Second)
		for _, n := range slices.Concat(c.running(), []*testNode{c.join()}) {
			n.wantUnavailable("beside an old node")
			n.wantProblem(health.CacheUnavailable, "release 0.4")
		}
		setForeign(nil)
		c.settle()
		if got := c.nodes[1].checkFrom(r.Position); !got.Reset {
			t.Errorf("Check = %+v, want a reset, since the old node may have purged anything", got)
		}
		c.begin(1).wantMiss(key)
	})
}
