package appcache

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/purge"
	"klatch/internal/testkit"
)

var articles = Name{"blog", "articles"}

// atScale runs a test in virtual time, with the nodes' real limits, at a size and at ten times that.
func atScale(t *testing.T, size int, test func(t *testing.T, c *testCluster, size int)) {
	for _, n := range []int{size, 10 * size} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			if n > 20_000 {
				testkit.Exhaustive(t)
			}
			if n > 100_000 {
				testkit.Integration(t)
			}
			synctest.Test(t, func(t *testing.T) {
				test(t, newCluster(t, 3, 256<<20), n)
			})
		})
	}
}

// invalidations returns those of count keys of a cache, in calls as a client makes them.
func invalidations(cache Name, first, count int) (calls []InvalidateRequest) {
	var scopes []string
	for i := range count {
		scopes = append(scopes, cache.scope(fmt.Sprint("k", first+i)))
	}
	for chunk := range slices.Chunk(scopes, purge.MaxScopes) {
		calls = append(calls, InvalidateRequest{Scopes: chunk, Caches: []string{cache.Scope()}})
	}
	return calls
}

func (n *testNode) checkFrom(from Position) CheckReply {
	n.c.t.Helper()
	reply, err := n.Check(n.c.t.Context(), tenant, CheckRequest{Position: from, Application: "shop"})
	if err != nil {
		n.c.t.Fatal(err)
	}
	return reply
}

func (c *testCluster) fillProducts(count int) {
	r := c.begin(0)
	for i := range count {
		r.fill(keyScope(i), "value")
	}
}

func (c *testCluster) wantProducts(count int) {
	c.t.Helper()
	r, loads := c.begin(1), 0
	for i := range count {
		if r.get(keyScope(i), false) != "value" {
			loads++
		}
	}
	if loads > 0 {
		c.t.Errorf("%d of %d values must be loaded again, want none", loads, count)
	}
}

func TestCheckAtAMemberThatIsBehindKeepsTheClientsEpoch(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, _ string) {
		ahead := c.begin(0).Position
		ahead.Epoch++ // another member has got a purge sooner
		if reply := c.nodes[2].checkFrom(ahead); reply.Position != ahead || reply.Reset {
			t.Errorf("check = %+v, want the position %+v", reply, ahead)
		}
	})
}

func TestMissesOnFullNodesLoadOnce(t *testing.T) {
	testkit.Exhaustive(t)
	atScale(t, 1000, func(t *testing.T, c *testCluster, keys int) {
		r, large := c.begin(0), strings.Repeat("x", 500<<10)
		for i := range 600 {
			r.fill(keyScope(fmt.Sprint("hot", i)), large)
			r.get(keyScope(fmt.Sprint("hot", i)), false)
		}
		loads := 0
		for server := range 8 {
			r := c.begin(server % 3)
			for i := range keys {
				if r.get(keyScope(i), false) == "load" {
					loads++
				}
			}
		}
		if loads != keys {
			t.Errorf("%d loads, want %d", loads, keys)
		}
	})
}

func TestFloodOfInvalidationsSparesOtherApplications(t *testing.T) {
	atScale(t, 50_000, func(t *testing.T, c *testCluster, keys int) {
		c.fillProducts(300)
		for _, call := range invalidations(articles, 0, keys) {
			if _, err := c.nodes[0].Invalidate(t.Context(), tenant, call); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		for _, n := range c.nodes {
			// A full log forgets all scopes of an epoch together.
			logged := n.replica.log.scopes
			if logged > min(keys, maxLogged) || logged < min(keys, maxLogged-purge.MaxScopes) {
				t.Errorf("the log has %d scopes, want up to %d", logged, min(keys, maxLogged))
			}
		}
		c.wantProducts(300)
	})
}

func TestLogsOfManyTenantsStayWithinTheirLimit(t *testing.T) {
	testkit.Exhaustive(t)
	log := newPurgeLog("lineage", "")
	for i := range 20 {
		for _, call := range invalidations(articles, 0, maxLogged/2) {
			c := log.next(fmt.Sprint(i))
			for _, scope := range call.Scopes {
				c.Purged = append(c.Purged, generation{Scope: scope, Epoch: c.Epoch})
			}
			log.add(c)
		}
	}
	if limit := maxLoggedInAll + 20*minLogged; log.scopes > limit {
		t.Errorf("the logs have %d scopes, want at most %d", log.scopes, limit)
	}
}

// A load from before a purge that the log has forgotten may be old. A value that the leader has kept is not.
func TestForgottenPurgesOvertakeLoadsButSpareValues(t *testing.T) {
	testkit.Exhaustive(t)
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).write(Set, keyScope("kept"), "value", "stored", products.TagScope("coffee"))
		slow := c.begin(0)
		c.invalidate(1, teaTag)
		for _, call := range invalidations(articles, 0, maxLogged+1) {
			c.invalidate(0, call.Scopes...)
		}
		if got := c.join().checkFrom(slow.Position); !got.Everything {
			t.Errorf("Check = %.100v, want everything", got)
		}
		slow.check()
		slow.fill(key, "old", teaTag)
		c.begin(1).want(key, "load")
		c.begin(1).want(keyScope("kept"), "value")
	})
}

func TestCheckListsManyInvalidations(t *testing.T) {
	atScale(t, 1025, func(t *testing.T, c *testCluster, count int) {
		before := c.begin(0)
		for _, call := range invalidations(articles, 0, count) {
			c.invalidate(0, call.Scopes...)
		}
		for range count {
			c.invalidate(0, teaTag)
		}
		if got := c.nodes[1].checkFrom(before.Position); len(got.Purged) != count+1 {
			t.Errorf("Check lists %d scopes, want %d", len(got.Purged), count+1)
		}
		for _, call := range invalidations(articles, count, maxListed) {
			c.invalidate(0, call.Scopes...)
		}
		got, names := c.nodes[1].checkFrom(before.Position), &c.nodes[1].names
		if !got.Everything || names.refetches.Load() != 1 || names.resets.Load() != 0 {
			t.Errorf("Everything = %v, and %d flushes are counted, want one", got.Everything, names.refetches.Load())
		}
	})
}

func TestCarriedCheckUsesOnlyWhatItKnowsToBeComplete(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		from, node := c.begin(0).Position, c.nodes[2]
		want := func(when string, wanted bool, scopes int) {
			t.Helper()
			began := time.Now()
			got, ok := node.CarriedCheck(tenant, from)
			if ok != wanted || len(got.Purged) != scopes || time.Since(began) > 0 {
				t.Errorf("%s: CarriedCheck = %+v, %v, want %v, %d scopes, no wait", when, got, ok, wanted, scopes)
			}
		}
		want("at first", true, 0)
		c.invalidate(2, key)
		want("after its own invalidation", true, 1)
		c.invalidate(1, teaTag)
		want("after another node's", true, 2)
		c.invalidate(0, invalidations(articles, 0, maxCarried)[0].Scopes...)
		position := node.checkFrom(from).Position
		want("after too many invalidations", false, 0)

		from = Position{position.Source, position.Epoch + 1}
		want("ahead of the node", false, 0)
		from = Position{"lineage." + tenant, position.Epoch}
		want("from an unknown lineage", false, 0)
		from = position
		want("up to date", true, 0)
		defer c.pause(node)()
		c.invalidate(0, key)
		want("after its removal", false, 0)
	})
}

func TestFillReportsOnlyConflictsWithSharedValues(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, _ string) {
		r := c.begin(0)
		large := Fill{Key: keyScope("large"), Digest: make([]byte, 32), TTL: 1000}
		first := []Fill{itemOf(keyScope("equal"), "a"), itemOf(keyScope("other"), "a"), large}
		second := []Fill{first[0], itemOf(keyScope("other"), "b"), itemOf(large.Key, "b"), itemOf(keyScope("new"), "b")}
		for i, want := range [][]string{nil, {keyScope("other")}} {
			got, err := r.node.Fill(t.Context(), tenant, FillRequest{r.Header, [][]Fill{first, second}[i]})
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("fill %d = %v, %v, want %v", i, got, err, want)
			}
		}
	})
}
