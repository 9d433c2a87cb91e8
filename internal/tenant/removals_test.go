package tenant

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// A notification alone does not remove a tenant; the log must confirm it.
func TestApplyDoesNotTrustRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newNodes(t, 1).all[0]
		made := put(t, r, "shop", "shop.example.com")
		for _, version := range []proto.Version{0, 1, made.Version, made.Version + 1, proto.MaxVersion} {
			for _, name := range []string{"shop", "", "blog"} {
				r.Apply(proto.TenantChanged{Name: name, Version: version, Removed: true})
			}
			if !serves(r, "shop.example.com") {
				t.Errorf("Find() after a false removal with version %d = nil, want the tenant", version)
			}
		}
		again := put(t, r, "shop", "shop.example.com")
		if again.Made != made.Made || again.Version > proto.VersionAt(time.Now().Add(2*time.Second)) {
			t.Errorf("time of the next version = %v, want the current time", again.Version.Time())
		}
	})
}

// If a removal is announced while the store is unavailable, the node stops serving that tenant but serves all others.
func TestRemovalPendingUntilStoreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t, 1)
		put(t, all.all[0], "shop", "shop.example.com")
		put(t, all.all[0], "blog", "blog.example.com")
		down := fake.NewStore(all.store)
		r := all.startOn(t, down)
		down.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		r.Apply(proto.TenantChanged{Name: "shop", Version: proto.MaxVersion, Removed: true})
		time.Sleep(time.Minute)
		if r.Removal(r.Find("shop.example.com")) == nil || r.Removal(r.Find("blog.example.com")) != nil {
			t.Error("Removal() is pending for the wrong tenants, want only shop")
		}
		down.Inject(fake.Get, nil)
		if !serves(r, "shop.example.com") {
			t.Error("Find() after a false removal = nil, want the tenant")
		}
	})
}

func TestRemovalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newNodes(t, 1).all[0]
		put(t, r, "shop", "shop.example.com")
		for i := range 100_000 {
			r.Apply(proto.TenantChanged{Name: fmt.Sprint("none-", i), Version: proto.MaxVersion, Removed: true})
		}
		r.removals.mu.Lock()
		n := len(r.removals.names)
		r.removals.mu.Unlock()
		if n > maxRemovals {
			t.Errorf("got %d pending removals, want at most %d", n, maxRemovals)
		}
		synctest.Wait()
		if r.removals.pending.Load() {
			t.Error("removals are pending after a refresh, want none")
		}
	})
}
