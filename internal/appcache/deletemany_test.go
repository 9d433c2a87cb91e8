package appcache

import (
	"crypto/rand"
	"slices"
	"testing"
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

// A page is built from a price. If they were purged one after the other, a request could build it again in between.
func TestDeleteManyPurgesAllKeysAtOnce(t *testing.T) {
	for _, op := range []Op{Delete, DeleteLoaded} {
		for _, isStale := range []bool{false, true} {
			onCluster(t, func(t *testing.T, c *testCluster, price string) {
				page, r := keyScope("page"), c.begin(2)
				if isStale {
					c.invalidate(0, price)
				}
				loader := c.begin(1)
				loader.fill(price, "old price")
				loader.fill(page, "old page")
				want := []WriteStatus{Deleted, Deleted}
				if got := r.deleteMany(op, price, page); !slices.Equal(got, want) {
					t.Errorf("delete = %v, want %v", got, want)
				}
				purged := c.nodes[1].checkFrom(loader.Position).Purged
				if want := loader.Epoch + 1; purged[price] != want || purged[page] != want {
					t.Errorf("got the purges %v, want both at %d", purged, want)
				}
				loader.fill(page, "old page")
				loader.write(afterMiss, page, "old page", "dropped")
				c.begin(0).wantMiss(page)
			})
		}
	}
}
