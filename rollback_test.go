package klatch_test

import (
	"testing"
	"testing/synctest"
	"time"

	"klatch"
	"klatch/cluster"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
)

// The nodes are not told of the rollback. They must detect it and drop what they have cached since.
func TestNodesConvergeWithinThreeSecondsOfARollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, all := t.Context(), simulatedNodesOn(t, klatch.SharedStore(t), 2)
		var s source
		prices, db := caches(all, &s, klatch.CacheOptions[string, price]{}), klatch.LastStoreLink()
		created, _, err := all[0].Sessions().Create(ctx, session.Draft{Values: map[string]any{"n": 1}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		backup := map[proto.Key][]byte{}
		save := func(key proto.Key, value []byte, _ time.Time) error { backup[key] = value; return nil }
		if err := db.Snapshot(ctx, save); err != nil {
			t.Fatal(err)
		}
		expect := func(when string, want int) {
			for i, node := range all {
				loaded, err := node.Sessions().Load(ctx, created.ID(), session.Options{Passive: true})
				if err != nil {
					t.Fatalf("Load() on node %d %s = %v, want nil", i, when, err)
				}
				n, _ := session.Get[int](loaded, "n")
				if tea, err := prices[i].Get(ctx, "tea"); n != want || tea.Cents != want || err != nil {
					t.Errorf("node %d %s: n = %d, price = %d, %v, want both %d", i, when, n, tea.Cents, err, want)
				}
			}
		}

		s.cents.Store(2)
		change := func(s *session.Session) error { return s.Set("n", 2) }
		if _, err := all[0].Sessions().Update(ctx, created.ID(), session.Options{}, change); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		expect("before the rollback", 2)
		s.cents.Store(1)
		expect("from its caches", 2)

		for key, value := range backup {
			if _, err := db.Put(ctx, key, value, store.PutOptions{TTL: time.Hour}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(cluster.MaxLag)
		expect("after the rollback", 1)
	})
}
