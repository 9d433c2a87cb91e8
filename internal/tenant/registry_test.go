package tenant

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func put(t testing.TB, r *Registry[string], name string, hosts ...string) *proto.Tenant {
	t.Helper()
	made, err := r.Put(t.Context(), Condition{}, Draft{Name: name, Hosts: hosts})
	if err != nil {
		t.Fatal(err)
	}
	return made[0]
}

func TestRegistryPropagatesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t, 3)
		made := put(t, all.all[0], "shop", "shop.example.com")
		synctest.Wait()
		later := all.start(t)
		for i, r := range all.all {
			if site := r.Find("shop.example.com:443"); site == nil || site.Version != made.Version ||
				*site.Value() != "shop " {
				t.Errorf("node %d: Find() = %+v, want the tenant shop", i, site)
			}
		}
		if _, err := later.Remove(t.Context(), "shop", Condition{}); err != nil {
			t.Fatal(err)
		}
		for i, r := range all.all { // all nodes have confirmed the removal
			if serves(r, "shop.example.com") {
				t.Errorf("node %d: Find() after Remove returned the tenant, want nil", i)
			}
		}
	})
}

func TestRegistryRecoversFromLostNotifications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t, 2)
		all.deaf = true
		put(t, all.all[0], "shop", "shop.example.com")
		time.Sleep(refreshInterval + time.Second)
		if all.all[1].Named("shop") == nil {
			t.Error("Named(shop) after the periodic refresh = nil, want the tenant")
		}
		put(t, all.all[0], "blog", "blog.example.com")
		all.all[1].RaiseBarrier()
		synctest.Wait()
		if all.all[1].Named("blog") == nil {
			t.Error("Named(blog) after a staleness barrier = nil, want the tenant")
		}
	})
}

func TestPutKeepsHostsUnique(t *testing.T) {
	all := newNodes(t, 2)
	var wins atomic.Int32
	var adding sync.WaitGroup
	for i := range 16 {
		adding.Go(func() {
			name := fmt.Sprintf("t%d", i)
			_, err := all.all[i%2].Put(t.Context(), Condition{}, Draft{
				Name: name, Hosts: []string{name + ".example.com", "the-one.example.com"},
			})
			var taken *HostTakenError
			switch {
			case err == nil:
				wins.Add(1)
			case !errors.As(err, &taken) || taken.Host != "the-one.example.com":
				t.Error(err)
			}
		})
	}
	adding.Wait()
	if wins.Load() != 1 {
		t.Errorf("%d concurrent Puts of one host succeeded, want 1", wins.Load())
	}
}

func TestRegistryConditions(t *testing.T) {
	r := newNodes(t, 1).all[0]
	old := put(t, r, "shop")
	known := put(t, r, "shop", "shop.example.com")
	for name, test := range map[string]struct {
		tenant    string
		condition Condition
		current   proto.Version
		met       bool
	}{
		"the version":               {"shop", Condition{Version: known.Version}, 0, true},
		"an old version":            {"shop", Condition{Version: old.Version}, known.Version, false},
		"absent, and it is there":   {"shop", Condition{Absent: true}, known.Version, false},
		"there, and it is absent":   {"blog", Condition{Exists: true}, 0, false},
		"a version of what is not":  {"blog", Condition{Version: known.Version}, 0, false},
		"absent, and there is none": {"news", Condition{Absent: true}, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			if !test.met {
				_, err := r.Put(t.Context(), test.condition, Draft{Name: test.tenant})
				var refused *ConditionError
				if !errors.As(err, &refused) || refused.Current != test.current {
					t.Errorf("Put() = %v, want a ConditionError with version %v", err, test.current)
				}
				return
			}
			site := r.Named(test.tenant)
			if err := test.condition.check(definition(site)); err != nil {
				t.Error(err)
			}
		})
	}
	var refused *ConditionError
	if _, err := r.Remove(t.Context(), "shop", Condition{Version: old.Version}); !errors.As(err, &refused) {
		t.Errorf("Remove(old version) = %v, want a ConditionError", err)
	}
	if _, err := r.Remove(t.Context(), "blog", Condition{}); !errors.Is(err, ErrNotFound) {
		t.Errorf("Remove(unknown tenant) = %v, want ErrNotFound", err)
	}
}

func definition(site *Site[string]) *proto.Tenant {
	if site == nil {
		return nil
	}
	return site.Tenant
}

func TestPutGivesRecreatedTenantNewSpace(t *testing.T) {
	all := newNodes(t, 2)
	first := put(t, all.all[0], "shop", "a.example.com")
	if _, err := all.all[1].Remove(t.Context(), "shop", Condition{}); err != nil {
		t.Fatal(err)
	}
	second := put(t, all.all[0], "shop", "b.example.com")
	if first.Space() == second.Space() {
		t.Errorf("Space() of the recreated tenant = %q, want a new one", second.Space())
	}
	if r := all.all[0]; r.Find("a.example.com") != nil || r.Find("b.example.com") == nil {
		t.Error("Find() does not match the recreated tenant, want only its new host")
	}
}

func TestSweepDeletesRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t, 2)
		made := put(t, all.all[0], "shop")
		keys := []proto.Key{
			proto.NewKey(made.Space(), proto.KindSession, "a"), proto.NewKey(made.Space(), proto.KindDocument, "b"),
			proto.NewKey("default", proto.KindDocument, "b"),
			proto.NewKey(made.Space(), proto.KindQuarantine, "metadata"),
			proto.NewKey(made.Space(), 'k', "of an unknown kind"),
		}
		write := func(key proto.Key) {
			if _, err := all.store.Put(t.Context(), key, []byte("x"),
				store.PutOptions{TTL: store.Forever}); err != nil {
				t.Fatal(err)
			}
		}
		write(keys[0])
		write(keys[2])
		write(keys[3])
		write(keys[4])
		if _, err := all.all[0].Remove(t.Context(), "shop", Condition{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		write(keys[1]) // by a request that began before the removal
		time.Sleep(3 * refreshInterval)
		for i, want := range []error{store.ErrNotFound, store.ErrNotFound, nil, store.ErrNotFound, store.ErrNotFound} {
			if _, err := all.store.Get(t.Context(), keys[i]); !errors.Is(err, want) {
				t.Errorf("Get(%s) = %v, want %v", keys[i], err, want)
			}
		}
		for _, r := range all.all {
			if removed := r.current.Load().removed; len(removed) != 0 {
				t.Errorf("unswept tenants = %v, want none", removed)
			}
		}
	})
}

func TestCompactKeepsAllTenants(t *testing.T) {
	all := newNodes(t, 2)
	const n = 3 * compactThreshold
	for i := range n {
		put(t, all.all[i%2], fmt.Sprintf("t%d", i), fmt.Sprintf("t%d.example.com", i))
		if i%5 == 4 {
			if _, err := all.all[i%2].Remove(t.Context(), fmt.Sprintf("t%d", i-1), Condition{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	fresh := all.start(t)
	for i := range n {
		removed := i%5 == 3 && i < n-1
		if site := fresh.Find(fmt.Sprintf("t%d.example.com", i)); (site == nil) != removed {
			t.Errorf("Find(t%d): found = %t, want %t", i, site != nil, !removed)
		}
	}
	if size := len(fresh.current.Load().record().Recent); size > 2*compactThreshold {
		t.Errorf("log has %d tenants, want at most %d", size, 2*compactThreshold)
	}
}

func TestListPaginates(t *testing.T) {
	r := newNodes(t, 1).all[0]
	for _, name := range []string{"c", "a", "d", "b"} {
		put(t, r, name)
	}
	var got string
	for after, more := "", true; more; {
		var page []*proto.Tenant
		page, more, _ = r.List(t.Context(), after, 3)
		for _, known := range page {
			got, after = got+known.Name, known.Name
		}
		got += "|"
	}
	if got != "abc|d|" {
		t.Errorf("List() pages = %q, want %q", got, "abc|d|")
	}
}

func TestInSpaceDoesNotAllocate(t *testing.T) {
	r := newNodes(t, 1).all[0]
	put(t, r, "shop", "shop.example.com")
	site := r.Named("shop")
	space := site.Space()
	if n := testing.AllocsPerRun(100, func() {
		if r.InSpace(space) != site || r.InSpace("shop~1") != nil {
			t.Fatal("InSpace() returned the wrong tenant, want a match only for its own space")
		}
	}); n != 0 {
		t.Errorf("InSpace() made %v allocations, want 0", n)
	}
}

func TestResetDropsDivergedTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t, 1)
		r := all.all[0]
		put(t, r, "kept")
		key := proto.TenantLogKey(proto.DefaultTenant)
		older, err := r.engine.Store.Get(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		put(t, r, "lost")
		synctest.Wait()
		forever := store.PutOptions{TTL: store.Forever}
		if _, err := r.engine.Store.Put(t.Context(), key, older.Value, forever); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		put(t, all.start(t), "new") // the log now has a higher version than the lost one
		r.Reset()
		synctest.Wait()
		for name, want := range map[string]bool{"kept": true, "lost": false, "new": true} {
			if got := r.Named(name) != nil; got != want {
				t.Errorf("tenant %s exists = %v, want %v", name, got, want)
			}
		}
	})
}

func TestRegistryReportsOutageUntilLoaded(t *testing.T) {
	all := newNodes(t, 1)
	put(t, all.all[0], "shop", "shop.example")
	down := fake.NewStore(all.store)
	down.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
	r := New(Options[string]{
		Records: record.Options{Store: down, Publisher: fake.Publisher{}, Writer: 2},
		Make:    func(*Site[string]) string { return "" },
	})
	defer r.Close()
	if _, err := r.Get(t.Context(), "shop"); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Get() = %v, want %v", err, store.ErrUnavailable)
	}
	if page, _, err := r.List(t.Context(), "", 10); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("List() = %v, %v, want %v", page, err, store.ErrUnavailable)
	}
}
