package appcache

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWritesActLikeRedis(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		for i, step := range []struct {
			op                 Op
			value, status, get string
		}{
			{Incr, "1", "missing", "load"}, {Touch, "", "missing", "load"}, {Delete, "", "missing", "load"},
			{Add, "on", "stored", "on"}, {Add, "off", "exists", "on"}, {Incr, "1", "notInteger", "on"},
			{Set, "off", "stored", "off"}, {Set, "on", "stored", "on"}, {Touch, "", "stored", "on"},
			{Set, "0", "stored", "0"}, {Incr, "5", "5", "5"}, {Incr, "-7", "-2", "-2"},
			{Incr, fmt.Sprint(math.MinInt64), "overflow", "-2"}, {Incr, "3", "1", "1"},
			{Incr, fmt.Sprint(math.MaxInt64), "overflow", "1"},
			{DeleteLoaded, "", "exists", "1"}, {Delete, "", "deleted", "load"}, {Delete, "", "missing", "load"},
			{afterMiss, "row", "stored", "row"}, {DeleteLoaded, "", "deleted", "load"},
			{afterMiss, "0", "stored", "0"}, {Incr, "1", "1", "1"}, {DeleteLoaded, "", "exists", "1"},
			{Put, "row", "stored", "row"}, {DeleteLoaded, "", "deleted", "load"},
		} {
			c.begin(i%3).write(step.op, key, step.value, step.status)
			reader := c.begin((i + 1) % 3)
			reader.Since = nil
			reader.want(key, step.get)
		}
	})
}

func TestOverlappingWritesRunOneAtATime(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.nodes[0].change(func() { c.slow[link{c.nodes[0], c.nodes[1]}] = 5 * time.Millisecond })
		together := func(op Op, value string) map[string]int {
			var mu sync.Mutex
			var requests sync.WaitGroup
			results := map[string]int{}
			for i := range 30 {
				requests.Go(func() {
					r := c.begin(i % 3)
					got := r.send(putOf(r.Header, op, itemOf(key, value)))
					mu.Lock()
					defer mu.Unlock()
					results[got]++
				})
			}
			requests.Wait()
			return results
		}
		if got := together(Add, "0"); got["stored"] != 1 || got["exists"] != 29 {
			t.Errorf("add: %v, want one stored", got)
		}
		if got := together(Incr, "1"); len(got) != 30 || got["30"] != 1 {
			t.Errorf("incr: %v, want 1 to 30", got)
		}
		if got := together(Delete, ""); got["deleted"] != 1 || got["missing"] != 29 {
			t.Errorf("delete: %v, want one deleted", got)
		}
	})
}

func TestTouchAndIncrKeepTagsAndSetOnlyTheRightTTL(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).write(Set, key, "1", "stored", teaTag)
		time.Sleep(9 * time.Minute)
		c.begin(0).write(Touch, key, "", "stored")
		time.Sleep(9 * time.Minute)
		c.begin(0).write(Incr, key, "1", "2")
		if got := c.begin(1).item(key, false); got.TTL != 60_000 || len(got.Tags) != 1 {
			t.Errorf("get = %+v, want one tag and a minute", got)
		}
		c.invalidate(1, teaTag)
		c.begin(0).write(Incr, key, "1", "missing")
	})
}

func TestTouchReachesValueThatLeaderHasForgotten(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		holder := c.begin(0)
		holder.fill(key, strings.Repeat("x", 2*smallBytes))
		c.restart(func() {})
		c.begin(3).write(Touch, key, "", "missing")
		if got := c.nodes[4].checkFrom(holder.Position); got.Purged[key] == 0 {
			t.Errorf("Check = %+v, want the key as purged", got)
		}
	})
}

func TestPutLeavesKeyEmptyIfOvertaken(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		for _, op := range []Op{Put, afterMiss} {
			for _, scope := range []string{key, teaTag, products.Scope()} {
				for _, value := range []string{"first", "second"} {
					c.begin(0).write(op, key, value, "stored", teaTag)
					c.begin(1).want(key, value)
				}
				c.begin(0).fill(key, "kept by a client", teaTag) // so that the next put needs a purge
				slow := c.begin(0)
				c.invalidate(1, scope)
				slow.write(op, key, "old", "dropped", teaTag)
				c.begin(1).wantMiss(key)
			}
		}
	})
}

func TestSetAfterMissYieldsToDeletesButNotToWrites(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		a, b, old := c.begin(0), c.begin(1), c.begin(2)
		a.write(afterMiss, key, "a", "stored")
		b.write(afterMiss, key, "b", "stored")
		b.write(Put, key, "c", "dropped")

		c.begin(0).write(Delete, key, "", "missing")
		fresh, second := c.begin(1), c.begin(2)
		fresh.write(afterMiss, key, "new", "stored")
		old.write(afterMiss, key, "old", "dropped") // the later set has not hidden the delete
		c.begin(0).wantMiss(key)
		second.write(afterMiss, key, "new", "stored") // the dropped set does not count as a delete
	})
}

func TestRepeatedDeleteSparesLockButOvertakesLoads(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		loader := c.begin(0)
		c.begin(1).write(Add, key, "lock", "stored")
		c.begin(2).write(DeleteLoaded, key, "", "exists")
		c.begin(1).write(Add, key, "second", "exists")
		loader.write(afterMiss, key, "uncommitted", "dropped")
	})
}

func TestHotCounterAndEqualSetsSkipThePurge(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		first := c.begin(0).Epoch
		for i := range 100 {
			c.begin(i%3).write(Set, key, fmt.Sprint(i), "stored")
			if got := c.begin(0).item(key, false); !got.Private || textOf(got) != fmt.Sprint(i) {
				t.Fatalf("get = %+v, want a private %d", got, i)
			}
		}
		c.wantEpoch(first + 1)
		for range 100 {
			if !c.begin(0).item(key, false).Private {
				t.Fatal("a counter is lent, want it to stay private however often it is read")
			}
		}
		c.begin(0).write(Set, key, "text", "stored")
		for range maxScore - minScore {
			c.begin(0).want(key, "text")
		}
		if c.begin(0).item(key, false).Private {
			t.Fatal("a text that is only read is private, want it to be lent")
		}
		for range 100 {
			time.Sleep(resultLifetime / 200)
			c.begin(1).write(Set, key, "text", "stored")
			c.begin(2).want(key, "text")
		}
		c.wantEpoch(first + 1)
		c.begin(1).write(Set, key, "other", "stored")
		c.wantEpoch(first + 2)
	})
}

func TestWriteReachesEveryValueThatAClientMayKeep(t *testing.T) {
	for name, keep := range map[string]func(c *testCluster, key string){
		"a value that does not decode": func(c *testCluster, key string) { c.begin(0).fill(key, "other") },
		"the former leader":            func(c *testCluster, _ string) { c.nodes[0].leave() },
	} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(t *testing.T, c *testCluster, key string) {
				c.begin(0).write(Set, key, "1", "stored")
				keep(c, key)
				before := c.begin(1)
				before.write(Set, key, "1", "stored")
				if c.begin(1).Epoch == before.Epoch {
					t.Error("the set of an equal value has not purged the key")
				}
			})
		})
	}
}

func TestAbandonedAttemptChangesNothing(t *testing.T) {
	for _, later := range []time.Duration{0, time.Hour} {
		onCluster(t, func(t *testing.T, c *testCluster, key string) {
			c.begin(0).write(Set, key, "0", "stored")
			r := c.begin(0)
			incr := putOf(r.Header, Incr, itemOf(key, "1"))
			if first, second := r.send(incr), c.begin(1).send(incr); first != "1" || second != "1" {
				t.Errorf("the attempts have returned %s and %s, want 1", first, second)
			}
			for range 12 {
				time.Sleep(later / 12)
				c.invalidate(0, keyScope("other"))
				c.begin(0).write(Touch, key, "", "stored")
			}
			if _, err := r.node.Put(t.Context(), tenant, incr); err != nil {
				t.Error(err)
			}
			c.begin(2).want(key, "1")
		})
	}
}

// A client that has given up on a write invalidates its key. The write must not follow that.
func TestAbandonedWriteYieldsToInvalidation(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		r := c.begin(2)
		c.invalidate(1, key)
		if _, err := r.node.Put(t.Context(), tenant, putOf(r.Header, Set, itemOf(key, "abandoned"))); err != nil {
			t.Error(err)
		}
		c.begin(2).wantMiss(key)
	})
}

// Each load has another result, and each purge takes long enough for further requests to miss.
func TestSetsOfHotKeySettle(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.nodes[0].change(func() { c.slow[link{c.nodes[0], c.nodes[1]}] = 5 * time.Millisecond })
		var requests sync.WaitGroup
		var lastMiss atomic.Int64
		for i := range 500 {
			time.Sleep(10 * time.Millisecond)
			if i == 50 {
				c.invalidate(0, key)
			}
			requests.Go(func() {
				r := c.begin(i % 3)
				miss := r
				miss.Since = nil
				if miss.get(key, false) == "load" {
					lastMiss.Store(int64(i))
					time.Sleep(time.Second)
					r.send(putOf(r.Header, afterMiss, itemOf(key, fmt.Sprint("page ", i))))
				}
			})
		}
		requests.Wait()
		if last := lastMiss.Load(); last > 155 {
			t.Errorf("request %d missed, want no miss after the first load that follows the invalidation", last)
		}
	})
}

func TestFullLeaderKeepsFreshValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 8<<20)
		r := c.begin(0)
		for i := range 30_000 {
			r.fill(keyScope(i%10_000), strings.Repeat("x", 1000))
			r.get(keyScope(i%10_000), false)
		}
		for i := range 40 {
			c.begin(0).write(Set, keyScope(fmt.Sprint("code", i)), "secret", "stored")
		}
		for i := range 40 {
			c.begin(0).want(keyScope(fmt.Sprint("code", i)), "secret")
		}
	})
}

func TestLargestValuesAreSharedOneForEachReply(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		small := keyScope("small")
		large := strings.Repeat("x", MaxValueBytes)
		c.begin(0).write(Set, key, large, "stored")
		c.begin(0).write(Set, small, "small", "stored")
		r := c.begin(1)
		r.want(key, large)
		items, err := r.node.Get(t.Context(), tenant, GetRequest{r.Header, []string{small, key}, false, 2, nil})
		if err != nil || items[0].Status != Hit || items[1].Status != Pending {
			t.Errorf("Get = %s, %s, %v, want hit and pending", items[0].Status, items[1].Status, err)
		}
	})
}

func TestMalformedWritesChangeNothing(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		r := c.begin(0)
		for name, change := range map[string]func(*PutRequest){
			"unknown op":        func(p *PutRequest) { p.Op = "swap" },
			"no ID":             func(p *PutRequest) { p.ID = "" },
			"long ID":           func(p *PutRequest) { p.ID = strings.Repeat("x", maxIDBytes+1) },
			"set after a miss":  func(p *PutRequest) { p.AfterMiss = true },
			"no value":          func(p *PutRequest) { p.Items[0].Value = nil },
			"value and integer": func(p *PutRequest) { p.Items[0].Integer = new(int64) },
			"incr of a value":   func(p *PutRequest) { p.Op = Incr },
			"key twice":         func(p *PutRequest) { p.Items = append(p.Items, p.Items[0]) },
			"negative TTL":      func(p *PutRequest) { p.Items[0].TTL = -1 },
			"too large together": func(p *PutRequest) {
				p.Items = append(p.Items, itemOf(teaTag, string(p.Items[0].Value)))
			},
		} {
			req := putOf(r.Header, Set, itemOf(key, strings.Repeat("x", MaxValueBytes)))
			change(&req)
			if _, err := r.node.Put(t.Context(), tenant, req); !errors.Is(err, ErrInvalid) {
				t.Errorf("%s: got %v, want ErrInvalid", name, err)
			}
		}
		c.wantEpoch(r.Epoch)
	})
}

func TestFloodOfDeletesDoesNotRepeatAnIncrement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := newCluster(t, 1, 1<<20), keyScope("count")
		r := c.begin(0)
		r.write(Set, key, "0", "stored")
		incr := putOf(r.Header, Incr, itemOf(key, "1"))
		r.send(incr)
		for i := range 1000 {
			c.begin(0).write(Delete, keyScope(i), "", "missing")
		}
		if got := r.send(incr); got != "1" {
			t.Errorf("the repeated increment = %s, want 1", got)
		}
	})
}

func TestOnlyTheHolderDeletesOrTouchesALock(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		r := c.begin(2)
		r.write(Delete, key, "7", "missing")
		for _, other := range []string{"8", "text"} {
			r.write(Set, key, other, "stored")
			r.write(Touch, key, "7", "exists")
			r.write(Delete, key, "7", "exists")
		}
		r.write(Set, key, "7", "stored")
		r.write(Touch, key, "7", "stored")
		r.write(Delete, key, "7", "deleted")
	})
}

func TestSetCountsFromItsMissUnlessAReadValueIsPurged(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		read := keyScope("read")
		for _, test := range []struct {
			before, after []string // the miss
			want          string
		}{
			{[]string{key, teaTag}, nil, "stored"},
			{[]string{key, read}, nil, "dropped"},
			{[]string{read}, nil, "stored"},
			{[]string{key}, []string{teaTag}, "dropped"},
		} {
			r := c.begin(2)
			c.invalidate(0, append(test.before, keyScope("other"))...)
			item := itemOf(key, "new", teaTag)
			item.Missed = r.item(keyScope("absent"), false).Epoch
			c.invalidate(0, append(test.after, keyScope("other"))...)
			req := putOf(r.Header, afterMiss, item)
			req.Read = []string{read}
			if got := r.send(req); got != test.want {
				t.Errorf("%+v: the set is %s", test, got)
			}
		}
	})
}

func TestInvalidationForAFailedWriteSparesLocksAndCounters(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		for _, test := range []struct {
			repeats, op Op // the op has stored the value; without one, it is a fill
			isLater     bool
			want        string
		}{
			{Set, "", false, "load"}, {Set, Set, false, "value"}, {Set, afterMiss, false, "value"},
			{Delete, "", true, "load"}, {Delete, Add, false, "load"}, {Delete, Add, true, "value"},
			{Delete, Set, true, "load"}, {"", Add, true, "load"},
		} {
			c.invalidate(0, key)
			r := c.begin(1)
			if test.op == "" {
				r.fill(key, "value")
			} else {
				r.write(test.op, key, "value", "stored")
			}
			if !test.isLater {
				r.check()
			}
			req := InvalidateRequest{Scopes: []string{key}, Repeats: test.repeats, Position: r.Position}
			if _, err := r.node.Invalidate(t.Context(), tenant, req); err != nil {
				t.Fatal(err)
			}
			r.Since = nil
			if got := r.get(key, false); got != test.want {
				t.Errorf("%+v: get = %s", test, got)
			}
		}
	})
}
