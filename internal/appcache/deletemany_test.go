package appcache

import (
	"crypto/rand"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
)

// deleteMany deletes keys in one call, and sends the stale ones again, as a client does. It returns their statuses.
func (r request) deleteMany(op Op, keys ...string) []WriteStatus {
	statuses, id := slices.Repeat([]WriteStatus{Stale}, len(keys)), rand.Text()
	for range 5 {
		req := PutRequest{FillRequest: FillRequest{Header: r.Header}, Op: op, ID: id}
		for i, key := range keys {
			if statuses[i] == Stale {
				req.Items = append(req.Items, Fill{Key: key})
			}
		}
		if len(req.Items) == 0 {
			break
		}
		reply, err := r.node.Put(r.t.Context(), tenant, req)
		if err != nil {
			r.t.Error(err)
			break
		}
		for i, item := range req.Items {
			statuses[slices.Index(keys, item.Key)] = reply.Items[i].Status
		}
		r.check()
	}
	return statuses
}

// The owner of the price is slow, so that a request finds the old price after the page has gone.
func TestDeleteManyLeavesNothingBuiltFromAnOldValue(t *testing.T) {
	for _, op := range []Op{Delete, DeleteLoaded} {
		for name, store := range map[string]func(r request, page string){
			"fill": func(r request, page string) { r.fill(page, "old page") },
			"set":  func(r request, page string) { r.send(putOf(r.Header, afterMiss, itemOf(page, "old"))) },
		} {
			for _, loadTime := range []time.Duration{0, 2 * time.Second} {
				t.Run(string(op)+"/"+name+"/"+loadTime.String(), func(t *testing.T) {
					onCluster(t, func(t *testing.T, c *testCluster, price string) {
						page := c.ownedBy(1)
						c.begin(0).fill(price, "old price")
						c.begin(0).fill(page, "old page")
						c.nodes[2].store.Inject(writes, fake.Delay(200*time.Millisecond))
						var requests sync.WaitGroup
						requests.Go(func() {
							time.Sleep(100 * time.Millisecond)
							r := c.begin(0)
							r.want(page, "load")
							if got := c.nodes[0].checkFrom(r.Position); got.Purged[price] != 0 {
								t.Errorf("Check = %+v, want the price to be still valid in the clients", got)
							}
							time.Sleep(loadTime)
							store(r, page)
						})
						got := c.begin(0).deleteMany(op, price, page)
						if want := []WriteStatus{Deleted, Deleted}; !slices.Equal(got, want) {
							t.Errorf("delete = %v, want %v", got, want)
						}
						requests.Wait()
						c.begin(0).wantMiss(page)
					})
				})
			}
		}
	}
}

// Each value is built from the one before it, and each owner takes another time to purge.
func TestDeleteManyCoversNestedValues(t *testing.T) {
	for seed := range uint64(30) {
		onCluster(t, func(t *testing.T, c *testCluster, _ string) {
			random := mathrand.New(mathrand.NewPCG(seed, 0))
			var keys []string
			for i, n := range c.nodes {
				keys = append(keys, c.ownedBy(i))
				n.store.Inject(writes, fake.Delay(time.Duration(1+random.IntN(100))*time.Millisecond))
			}
			type loaded struct {
				value string
				since uint64
			}
			row, local, start := "old", map[string]loaded{}, c.begin(0).Position
			var read func(r request, depth int) string
			read = func(r request, depth int) string {
				key := keys[depth]
				if e, ok := local[key]; ok && c.nodes[0].checkFrom(start).Purged[key] <= e.since {
					return e.value
				}
				value := row
				if depth > 0 {
					value = read(r, depth-1)
				}
				local[key] = loaded{value, *r.Since}
				r.fill(key, value)
				return value
			}
			read(c.begin(0), 2)
			row = "new"
			var done atomic.Bool
			go func() {
				c.begin(0).deleteMany(Delete, keys...)
				done.Store(true)
			}()
			for !done.Load() {
				read(c.begin(0), 2)
				time.Sleep(3 * time.Millisecond)
			}
			if got := read(c.begin(0), 2); got != "new" {
				t.Errorf("seed %d: got a value built from the %s row, want the new one", seed, got)
			}
		})
	}
}

func TestDeleteManySparesALockTakenMeanwhile(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, slow string) {
		lock := c.ownedBy(1)
		c.begin(0).write(Add, lock, "ann", "stored")
		c.nodes[2].store.Inject(writes, fake.Delay(200*time.Millisecond))
		var requests sync.WaitGroup
		requests.Go(func() {
			time.Sleep(100 * time.Millisecond)
			c.begin(0).write(Add, lock, "bob", "stored")
		})
		c.begin(0).deleteMany(Delete, slow, lock)
		requests.Wait()
		c.begin(0).want(lock, "bob")
	})
}

func TestDeleteManyDeletesAllKeysAfterAStaleOne(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, price string) {
		page := c.ownedBy(1)
		c.begin(0).fill(page, "old page")
		r := c.begin(0)
		c.invalidate(0, price)
		c.begin(0).fill(price, "old price")
		got := r.deleteMany(Delete, price, page)
		if want := []WriteStatus{Deleted, Deleted}; !slices.Equal(got, want) {
			t.Errorf("delete = %v, want %v", got, want)
		}
		if purged := c.nodes[0].checkFrom(r.Position).Purged; purged[page] <= r.Epoch+3 {
			t.Errorf("got the purges %v, want the page's after those of both deletes", purged)
		}
	})
}

func TestDeleteManyOnOneNodeTakesOnePurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 16<<20)
		r := c.begin(0)
		r.deleteMany(Delete, keyScope(1), keyScope(2))
		if got := c.begin(0).Epoch - r.Epoch; got != 1 {
			t.Errorf("the epoch has risen by %d, want 1", got)
		}
	})
}
