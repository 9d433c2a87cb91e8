package klatch_test

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch"
	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/session"
	_ "klatch/store/postgres"
)

// Three programs start at once on an empty database, with nothing but its URL.
func TestOpenFormsAClusterFromOneURL(t *testing.T) {
	pgtest.Require(t)
	server, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	url, user, err := server.Database()
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	config := klatch.Config{Store: url + "&user=" + user}
	all := make([]*klatch.Node, 3)
	var opening sync.WaitGroup
	for i := range all {
		opening.Go(func() {
			var err error
			if all[i], err = klatch.Open(config); err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { _ = all[i].Close() })
		})
	}
	if opening.Wait(); t.Failed() {
		return
	}
	for _, node := range all {
		testkit.WaitFor(t, 30*time.Second, "a ready node that knows all members", func() bool {
			return node.Ready() && len(klatch.Members(node)) == len(all)
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	var cents atomic.Int64
	var prices []*klatch.Cache[string, int64]
	for _, node := range all {
		load := func(context.Context, string) (int64, error) { return cents.Load(), nil }
		prices = append(prices, klatch.NewCache(node, "prices", load, klatch.CacheOptions[string, int64]{}))
	}
	// A busy machine can delay heartbeats, which sends reads to the store for a moment.
	testkit.WaitFor(t, 30*time.Second, "500 cache hits with fewer than 10 store reads", func() bool {
		before := klatch.StoreOperations(all[0])
		for range 500 {
			if _, err := prices[0].Get(ctx, "tea"); err != nil {
				t.Fatal(err)
			}
		}
		return klatch.StoreOperations(all[0])-before < 10
	})
	for _, writer := range prices {
		want := cents.Add(1)
		testkit.Eventually(t, 30*time.Second, func() error { return writer.Invalidate(ctx, "tea") })
		for i, reader := range prices {
			if got, err := reader.Get(ctx, "tea"); got != want || err != nil {
				t.Errorf("Get() on node %d after Invalidate = %d, %v, want %d", i, got, err, want)
			}
		}
	}

	s, _, err := all[0].Sessions().Create(ctx, session.Draft{User: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	events, err := all[1].Events(ctx, "session:"+s.ID())
	if err != nil {
		t.Fatal(err)
	}
	if err := all[2].Sessions().Delete(ctx, s.ID()); err != nil {
		t.Fatal(err)
	}
	for event := range events {
		if event.Cause == "destroyed" || event.Cause == "reset" {
			break
		}
	}
	if ctx.Err() != nil {
		t.Error("a subscriber missed the logout on another node")
	}
	if files, err := os.ReadDir("."); len(files) > 0 || err != nil {
		t.Errorf("the working directory has %v, %v, want no files", files, err)
	}
}
