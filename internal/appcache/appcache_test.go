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

	"klatch/internal/testkit/fake"
)

const writes = fake.Put | fake.Transact

var teaTag = products.TagScope("tea")

// onCluster runs a test on three nodes in virtual time, with a key. Node 0 leads, and node 1 is the backup.
func onCluster(t *testing.T, test func(t *testing.T, c *testCluster, key string)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 64<<20)
		test(t, c, keyScope("key"))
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
		holder, before := c.begin(0), c.store.Calls(writes)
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
		if n := c.store.Calls(writes) - before; n != 0 {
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

func TestCheckResetsEpochsOfUnknownOrigin(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		known := c.begin(0)
		c.invalidate(0, key)
		c.begin(0).write(Set, keyScope("code"), "secret", "stored")
		epoch := c.begin(0).Epoch
		for position, reset := range map[Position]bool{
			known.Position:           false,
			{"lineage." + tenant, 0}: true,
			{strings.Replace(known.Source, tenant, "other", 1), known.Epoch}: true,
		} {
			got := c.nodes[1].checkFrom(position)
			if got.Reset != reset || got.Epoch != epoch || (!reset && got.Purged[key] != known.Epoch+1) {
				t.Errorf("Check(%v) = %+v, want reset %v", position, got, reset)
			}
			if reset {
				foreign := request{t, c.nodes[1].Service, Header{products, position, &position.Epoch}}
				foreign.fill(keyScope("other"), "foreign")
				if got := foreign.item(keyScope("code"), false); textOf(got) != "secret" || !got.Private {
					t.Errorf("get = %+v, want a private hit", got)
				}
			}
		}
		c.begin(1).want(keyScope("other"), "load")
	})
}

func TestValuesExpire(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).fill(key, "value")
		c.begin(0).want(key, "value")
		time.Sleep(12 * time.Minute)
		if got := c.nodes[0].Summaries(tenant); got[0].Entries != 0 || got[0].Bytes != 0 || c.nodes[1].bytes() != 0 {
			t.Errorf("Summaries = %+v, want an empty cache", got)
		}
		c.begin(0).want(key, "load")
	})
}

func TestFloodsStayWithinMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxBytes = 4 << 20
		c := newCluster(t, 1, maxBytes)
		r, node := c.begin(0), c.nodes[0]
		for i := range 5000 {
			r.Cache = fmt.Sprint(i)
			r.want(keyScope(fmt.Sprint("abandoned", i)), "load")
			r.fill(keyScope(i), strings.Repeat("x", 1000))
		}
		if bytes, names := node.bytes(), len(node.Summaries(tenant)); bytes > maxBytes || names > maxNames+1 {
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
		time.Sleep(2 * time.Minute)
		if bytes, names := node.bytes(), len(node.Summaries(tenant)); bytes > 1000 || names > 1 {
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
			_, err := node.Put(t.Context(), tenant, PutRequest{FillRequest: req, ID: "id"})
			_, fillErr := node.Fill(t.Context(), tenant, req)
			if !errors.Is(err, ErrInvalid) || !errors.Is(fillErr, ErrInvalid) {
				t.Errorf("%s: got %v, want ErrInvalid from Put and Fill", name, err)
			}
		}
		_, err := node.Invalidate(t.Context(), tenant, InvalidateRequest{Scopes: []string{""}})
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("Invalidate of the empty scope = %v, want ErrInvalid", err)
		}
		_, err = node.Get(t.Context(), tenant, GetRequest{Header: r.Header, Keys: []string{key}})
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("Get without a version = %v, want ErrInvalid", err)
		}
		c.wantEpoch(r.Epoch)
		r.want(key, "load")
	})
}

func (c *testCluster) wantEpoch(want uint64) {
	c.t.Helper()
	if got := c.begin(0).Epoch; got != want {
		c.t.Errorf("the epoch is %d, want %d", got, want)
	}
}

// bytes returns the approximate memory of the node's values and loads.
func (n *testNode) bytes() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.leader == nil {
		return n.replica.values.bytes()
	}
	return n.replica.values.bytes() + len(n.leader.loads.byKey)*loadBytes
}
