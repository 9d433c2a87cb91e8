package appcache

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

const writes = fake.Put | fake.Transact

var teaTag = products.TagScope("tea")

// onCluster runs a test on three nodes in virtual time, with a key that node 2 owns.
func onCluster(t *testing.T, test func(t *testing.T, c *testCluster, key string)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 16<<20)
		test(t, c, c.ownedBy(2))
	})
}

func TestScopesMatchTheClients(t *testing.T) {
	text, err := os.ReadFile("../../clients/testdata/cache-scopes.json")
	var vectors struct {
		Scopes []struct {
			Name
			Text, All, Tag string
		}
	}
	if err := errors.Join(err, json.Unmarshal(text, &vectors)); err != nil || len(vectors.Scopes) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	for _, v := range vectors.Scopes {
		if all, tag := v.Scope(), v.TagScope(v.Text); all != v.All || tag != v.Tag {
			t.Errorf("scopes = %s, %s, want those of %+v", all, tag, v)
		}
	}
}

func TestStampedeLoadsOnceAndWritesNothing(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		holder := c.begin(0)
		holder.want(key, "load")
		var waiters sync.WaitGroup
		for i := range 30 {
			waiters.Go(func() {
				if got := c.begin(i%3).get(key, true); got != "value" {
					t.Errorf("a waiter got %q, want the value", got)
				}
			})
		}
		synctest.Wait()
		holder.fill(key, "value")
		waiters.Wait()
		if n := c.store.Calls(writes); n != 0 {
			t.Errorf("%d writes to the store, want none", n)
		}
	})
}

func TestSlowLoadGetsCompanyAtDoublingIntervals(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		first, began := c.begin(0), time.Now()
		var leases []float64
		for len(leases) < 7 {
			if c.begin(1).get(key, true) == "load" {
				leases = append(leases, time.Since(began).Seconds())
			}
		}
		if want := []float64{0, 3, 9, 21, 45, 93, 153}; !slices.Equal(leases, want) {
			t.Errorf("leases after %v seconds, want %v", leases, want)
		}
		first.fill(key, "first")
		c.begin(1).fill(key, "second")
		c.begin(2).want(key, "first")
	})
}

func TestValidFillFreesWaitersOfLaterLease(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		early := c.begin(0)
		c.invalidate(0, teaTag)
		c.begin(0).want(key, "load")
		var got string
		go func() { got = c.begin(1).get(key, true) }()
		synctest.Wait()
		early.fill(key, "value")
		if synctest.Wait(); got != "value" {
			t.Errorf("the waiter got %q, want the value at once", got)
		}
	})
}

func TestFailedLoadFreesAllWaiters(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		holder := c.begin(0)
		holder.want(key, "load")
		var waiters sync.WaitGroup
		for i := range 3 {
			waiters.Go(func() {
				if got := c.begin(i).get(key, true); got != "load" {
					t.Errorf("a waiter got %q, want load", got)
				}
			})
		}
		synctest.Wait()
		holder.fill(key, "")
		waiters.Wait()
	})
}

func TestInvalidationOvertakesOnlyItsOwnLoads(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		for _, scope := range []string{key, teaTag, products.Scope()} {
			early := c.begin(0)
			early.want(key, "load")
			c.invalidate(1, scope)
			early.Position = c.begin(0).Position
			early.fill(key, "old", teaTag)
			late := c.begin(1)
			late.want(key, "load")
			early.fill(key, "old", teaTag)
			c.begin(2).want(key, "pending") // the early fill has not ended the late lease

			c.invalidate(1, keyScope("other"), products.TagScope("coffee"), Name{"shop", "other"}.Scope())
			late.fill(key, "new", teaTag)
			c.begin(2).want(key, "new")
			c.invalidate(1, scope)
		}
	})
}

func TestOwnerCatchesUpWithClient(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).fill(key, "old")
		c.deaf.Store(true)
		c.invalidate(0, key)
		c.begin(0).want(key, "load")
	})
}

func TestEntriesAndLoadsSurviveCompactions(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).fill(key, "value")
		for round := range 5 { // far beyond the log
			slow := c.begin(0)
			kept, purged := keyScope(fmt.Sprint("kept", round)), keyScope(fmt.Sprint("purged", round))
			slow.want(kept, "load")
			c.invalidate(1, teaTag)
			for i := range 100 {
				c.invalidate(i%3, keyScope(fmt.Sprint(round, "other", i)))
				c.begin((i + 1) % 3)
			}
			c.begin(1).want(kept, "pending")
			slow.fill(kept, "value")
			slow.fill(purged, "old", teaTag)
			c.begin(1).want(kept, "value")
			c.begin(1).want(purged, "load")
		}
		c.begin(1).want(key, "value")
	})
}

func TestCheckResetsEpochsOfUnknownOrigin(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		known := c.begin(0)
		c.invalidate(0, key)
		for position, reset := range map[Position]bool{
			known.Position:              false,
			{origin(tenant, 99), 0}:     true, // a node from before a restore
			{origin("other", 1), 0}:     true,
			{known.Position.Source, 99}: true, // the store has lost purges
		} {
			got, err := c.nodes[1].Check(t.Context(), tenant, CheckRequest{Position: position, Application: "shop"})
			if err != nil || got.Reset != reset || got.Epoch != 1 || (!reset && got.Purged[key] != 1) {
				t.Errorf("Check(%v) = %+v, %v, want reset %v", position, got, err, reset)
			}
			if reset {
				foreign := request{t, c.nodes[1].Service, Header{products, position, &position.Epoch}}
				foreign.fill(keyScope("other"), "foreign")
			}
		}
		c.begin(1).want(keyScope("other"), "load")
	})
}

func TestCheckListsFailedInvalidationUntilItIsStored(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		req := CheckRequest{Position: c.begin(0).Position, Application: "shop"}
		c.store.Inject(writes, func(*fake.Op) error { return store.ErrUnavailable })
		err := c.nodes[0].Invalidate(t.Context(), tenant, InvalidateRequest{Scopes: []string{key}})
		if !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Invalidate = %v, want ErrUnavailable", err)
		}
		if got, err := c.nodes[0].Check(t.Context(), tenant, req); !slices.Equal(got.Unstored, []string{key}) {
			t.Errorf("Check = %+v, %v, want the key as unstored", got, err)
		}
		c.store.Inject(writes, nil)
		time.Sleep(2 * time.Second)
		if got, err := c.nodes[0].Check(t.Context(), tenant, req); got.Unstored != nil || got.Purged[key] == 0 {
			t.Errorf("Check = %+v, %v, want the key as purged", got, err)
		}
	})
}

func TestOwnerThatRefusesCallsLeavesItsKeysToTheNext(t *testing.T) {
	onCluster(t, func(_ *testing.T, c *testCluster, key string) {
		c.nodes[2].mux = new(cluster.Mux)
		c.begin(0).want(key, "load")
		c.begin(1).want(key, "pending")
		c.begin(0).fill(key, "value")
		c.begin(1).want(key, "value")
	})
}

func TestValuesExpire(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).fill(key, "value")
		c.begin(0).want(c.ownedBy(2), "value")
		time.Sleep(12 * time.Minute)
		if got := c.nodes[2].Summaries(tenant); got[0].Entries != 0 || got[0].Bytes != 0 || c.nodes[2].Bytes() != 0 {
			t.Errorf("Summaries = %+v, want an empty cache", got)
		}
		c.begin(0).want(key, "load")
	})
}

func TestFloodsStayWithinMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxBytes = 1 << 20
		c := newCluster(t, 1, maxBytes)
		r, node := c.begin(0), c.nodes[0]
		for i := range 5000 {
			r.Cache = fmt.Sprint(i)
			r.want(keyScope(fmt.Sprint("abandoned", i)), "load")
			r.fill(keyScope(i), strings.Repeat("x", 1000))
		}
		if bytes, names := node.Bytes(), len(node.Summaries(tenant)); bytes > maxBytes || names > maxNames+1 {
			t.Errorf("%d bytes and %d names, want at most %d and %d", bytes, names, maxBytes, maxNames+1)
		}
		r.want(keyScope("awaited"), "load")
		var waiting atomic.Int64
		for range 100 {
			go func() {
				waiting.Add(1)
				r.get(keyScope("awaited"), true)
				waiting.Add(-1)
			}()
		}
		synctest.Wait()
		if got, want := waiting.Load(), int64(maxBytes/waitersPart/waiterBytes); got != want {
			t.Errorf("%d gets are waiting, want %d", got, want)
		}
		node.RemoveTenant(tenant)
		synctest.Wait()
		if bytes, names := node.Bytes(), len(node.Summaries(tenant)); bytes > 1000 || names > 1 {
			t.Errorf("%d bytes and %d names are left, want only the lease of a waiter", bytes, names)
		}
	})
}

func TestMalformedRequestsChangeNothing(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		r, node := c.begin(0), c.nodes[0]
		for name, change := range map[string]func(*FillRequest){
			"no application": func(f *FillRequest) { f.Application = "" },
			"NUL in a name":  func(f *FillRequest) { f.Cache = "a\x00b" },
			"long name":      func(f *FillRequest) { f.Cache = strings.Repeat("x", MaxNameBytes+1) },
			"future since":   func(f *FillRequest) { f.Since = new(f.Epoch + 1) },
			"no items":       func(f *FillRequest) { f.Items = nil },
			"many items":     func(f *FillRequest) { f.Items = slices.Repeat(f.Items, MaxKeys+1) },
			"plain key":      func(f *FillRequest) { f.Items[0].Key = "" },
			"plain tag":      func(f *FillRequest) { f.Items[0].Tags = []string{strings.Repeat("ä", 11)} },
			"large value":    func(f *FillRequest) { f.Items[0].Value = make([]byte, MaxValueBytes+1) },
			"short digest":   func(f *FillRequest) { f.Items[0] = Fill{Key: key, Digest: []byte{1}, TTL: 1} },
			"digest as well": func(f *FillRequest) { f.Items[0].Digest = make([]byte, 32) },
			"no TTL":         func(f *FillRequest) { f.Items[0].TTL = 0 },
		} {
			req := r.fillOf(key, "value", nil)
			change(&req)
			_, err := node.Put(t.Context(), tenant, PutRequest{FillRequest: req})
			_, fillErr := node.Fill(t.Context(), tenant, req)
			if !errors.Is(err, ErrInvalid) || !errors.Is(fillErr, ErrInvalid) {
				t.Errorf("%s: got %v, want ErrInvalid from Put and Fill", name, err)
			}
		}
		err := node.Invalidate(t.Context(), tenant, InvalidateRequest{Scopes: []string{""}})
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("Invalidate of the empty scope = %v, want ErrInvalid", err)
		}
		if n := c.store.Calls(writes); n != 0 {
			t.Errorf("%d writes to the store, want none", n)
		}
		r.want(key, "load")
	})
}
