package appcache

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/purge"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/store"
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
				test(t, (&testCluster{t: t, maxBytes: 64 << 20, maxGenerations: 4096}).start(3), n)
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
		calls = append(calls, InvalidateRequest{chunk, []string{cache.Scope()}})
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

func TestMissesOnFullNodesLoadOnce(t *testing.T) {
	testkit.Exhaustive(t)
	atScale(t, 1000, func(t *testing.T, c *testCluster, keys int) {
		r, large := c.begin(0), strings.Repeat("x", 500<<10)
		for i := range 500 {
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

func TestColdNodesOnCompactedStoreLoadOnce(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, _ string) {
		c.flood(c.nodes[0])
		c.restart(func() {})
		for _, want := range []string{"load", "pending"} {
			r := c.begin(3)
			for i := range 30 {
				if got := r.item(keyScope(i), false); string(got.Status) != want || got.Private {
					t.Fatalf("get = %+v, want %s", got, want)
				}
			}
		}
	})
}

// A client sends no fill after a private miss, so its get alone must end another node's claim.
func TestPlainGetEndsClaimOfCrashedNode(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).write(Set, key, "value", "stored")
		c.nodes[2].stop()
		for _, private := range []bool{true, false} {
			r := c.begin(0)
			r.Since = nil
			if got := r.item(key, false); got.Private != private {
				t.Errorf("get = %+v, want private %v", got, private)
			}
			synctest.Wait()
		}
	})
}

func TestPlainGetSparesValueOfSlowOwner(t *testing.T) {
	onCluster(t, func(_ *testing.T, c *testCluster, key string) {
		c.begin(0).write(Add, key, "lock", "stored")
		heal := c.isolate(c.nodes[2], true, time.Minute)
		c.begin(0).wantMiss(key)
		synctest.Wait()
		heal()
		time.Sleep(time.Second)
		c.begin(0).want(key, "lock")
	})
}

func TestFloodOfInvalidationsSparesOtherApplications(t *testing.T) {
	atScale(t, 50_000, func(t *testing.T, c *testCluster, keys int) {
		c.fillProducts(300)
		for _, peer := range c.nodes[1:] {
			peer.store.Inject(fake.Get, fake.Delay(200*time.Millisecond))
		}
		for _, call := range invalidations(articles, 0, keys) {
			if err := c.nodes[0].Invalidate(t.Context(), tenant, call); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if excess := c.nodes[0].opts.Purges.LogExcess(); excess > 4096 {
			t.Errorf("the log has %d scopes beyond its limit, want it to be trimmed", excess)
		}
		c.wantProducts(300)
	})
}

func TestFloodOfFailedInvalidationsSparesOtherApplications(t *testing.T) {
	atScale(t, 5000, func(t *testing.T, c *testCluster, keys int) {
		c.fillProducts(300)
		before, article := c.begin(0), c.begin(0)
		article.Name = articles
		lastArticle := articles.scope(fmt.Sprint("k", keys-1))
		article.fill(lastArticle, "old")

		c.store.Inject(writes, fake.Fail(store.ErrUnavailable))
		var calls sync.WaitGroup
		for _, call := range append(invalidations(articles, 0, keys), invalidations(products, 300, 1)...) {
			calls.Go(func() { _ = c.nodes[0].Invalidate(t.Context(), tenant, call) })
		}
		calls.Wait()
		synctest.Wait()
		isArticle := map[string]bool{}
		for i := range keys {
			isArticle[articles.scope(fmt.Sprint("k", i))] = true
		}
		for _, n := range c.nodes {
			got, want := n.checkFrom(before.Position), []string{articles.Scope(), keyScope(300)}
			// The keys of a call that fails after the whole cache has been listed may be listed too.
			got.Unstored = slices.DeleteFunc(got.Unstored, func(scope string) bool { return isArticle[scope] })
			slices.Sort(got.Unstored)
			if slices.Sort(want); got.Reset || got.Everything || !slices.Equal(got.Unstored, want) {
				t.Errorf("Check = %.200v, want only the articles and one product as unstored", got)
			}
		}
		c.store.Inject(writes, nil)
		time.Sleep(5 * time.Second)
		if got := c.nodes[1].checkFrom(before.Position); got.Reset || got.Unstored != nil {
			t.Errorf("Check = %.200v, want nothing as unstored", got)
		}
		c.wantProducts(300)
		article.check()
		article.wantMiss(lastArticle)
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

func TestPositionSurvivesRestartUnlessStoreHasGoneBack(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, nodes, 16<<20)
			wantReset := func(from Position, want bool) {
				t.Helper()
				n := c.running()[0]
				before := n.names.resets.Load()
				if got := n.checkFrom(from); got.Reset != want || (n.names.resets.Load() > before) != want {
					t.Errorf("Check(%v) = %+v, want reset %v, and that to be counted", from, got, want)
				}
			}
			first := c.begin(0).Position
			c.invalidate(0, teaTag)
			copied, restore := c.begin(0).Position, c.copyStore()
			c.invalidate(0, keyScope(1))
			later := c.begin(nodes - 1).Position

			c.restart(func() {})
			for _, from := range []Position{first, copied, later} {
				wantReset(from, false)
			}
			if got := c.running()[0].checkFrom(copied); len(got.Purged) != 1 || got.Purged[keyScope(1)] != 2 {
				t.Errorf("Check = %+v, want only the later key", got)
			}
			wantReset(Position{strings.Replace(later.Source, tenant, "other", 1), later.Epoch}, true)

			c.restart(restore)
			wantReset(later, true)
			c.invalidate(len(c.nodes)-1, keyScope(2)) // the store uses that epoch again
			wantReset(later, true)

			c.restart(func() { c.storeID = "another" })
			wantReset(first, true)
		})
	}
}

func TestCarriedCheckUsesOnlyWhatItKnowsToBeComplete(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		from, node := c.begin(0).Position, c.nodes[0]
		node.store.Inject(fake.Get, fake.Delay(50*time.Millisecond))
		want := func(when string, wanted bool, scopes int) {
			t.Helper()
			began := time.Now()
			got, ok := node.CarriedCheck(tenant, from)
			if ok != wanted || len(got.Purged) != scopes || time.Since(began) > 0 {
				t.Errorf("%s: CarriedCheck = %+v, %v, want %v, %d scopes, no wait", when, got, ok, wanted, scopes)
			}
		}
		want("at first", true, 0)
		c.invalidate(0, key)
		want("after its own invalidation", true, 1)
		c.invalidate(1, teaTag)
		want("after a notification", false, 0)
		if got, ok := node.AwaitCarriedCheck(t.Context(), tenant, from); !ok || len(got.Purged) != 2 {
			t.Errorf("AwaitCarriedCheck = %+v, %v, want two scopes", got, ok)
		}
		node.opts.Purges.RaiseBarrier()
		want("after a gap in the notifications", false, 0)
		time.Sleep(time.Millisecond)
		c.invalidate(0, invalidations(articles, 0, maxCarried)[0].Scopes...)
		position := node.checkFrom(from).Position
		want("after too many invalidations", false, 0)

		from = Position{position.Source, position.Epoch + 1}
		want("ahead of the node", false, 0)
		from = Position{origin(tenant, 99), position.Epoch}
		want("from an unknown node", false, 0)
		from = position
		want("up to date", true, 0)
		c.store.Inject(writes, fake.Fail(store.ErrUnavailable))
		_ = node.Invalidate(t.Context(), tenant, InvalidateRequest{Scopes: []string{key}})
		want("after a failed invalidation", false, 0)
	})
}

// A session's node is usually not the one that gets its application's checks.
func TestCarriedCheckKeepsUpOnNodeWithoutOtherCalls(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		from, node := c.begin(0).Position, c.nodes[1]
		page := func() (CheckReply, bool) {
			synctest.Wait()
			return node.CarriedCheck(tenant, from)
		}
		for range 3 {
			time.Sleep(time.Hour)
			page()
			synctest.Wait() // for the read that the page has started
			c.invalidate(0, key)
			if got, ok := page(); !ok || got.Purged[key] == 0 {
				t.Errorf("CarriedCheck after an invalidation = %+v, %v, want the key", got, ok)
			}
		}
		time.Sleep(time.Hour)
		page()
		if _, ok := page(); !ok {
			t.Error("got no carried check for the second page after a pause, want one")
		}
		reads := node.store.Calls(fake.Get)
		for range 10 {
			c.invalidate(0, key)
			synctest.Wait()
		}
		if got := node.store.Calls(fake.Get) - reads; got != 1 {
			t.Errorf("got %d store reads for ten invalidations without a page, want 1", got)
		}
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
