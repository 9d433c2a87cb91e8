package couchbase

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/store"
	"klatch/test/couchbase/cbnode"
)

// TestOutageDetectionAndRecovery stops and restarts the node, and checks the errors that callers get.
func TestOutageDetectionAndRecovery(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		down, back func(node *cbnode.Cluster) error
	}{
		{
			"Frozen",
			func(node *cbnode.Cluster) error { node.Freeze(); return nil },
			func(node *cbnode.Cluster) error { node.Thaw(); return nil },
		},
		{
			"Gone",
			func(node *cbnode.Cluster) error { node.Stop(); return nil },
			(*cbnode.Cluster).Restart,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := startNode(t, cbnode.Options{})
			driver, problems := open(t, options(t, node, "kv-timeout=200ms&start-wait=20s")), health.New(zap.NewNop())
			s := monitor.New(monitor.Options{Store: driver, Probe: key("probe"), Problems: problems})
			defer s.Close()
			sent := func() uint64 { return s.Times()["put"].Count }
			cas, err := s.Put(t.Context(), key("k"), []byte("v"), hourly(store.Absent))
			if err != nil {
				t.Fatal(err)
			}
			if err := c.down(node); err != nil {
				t.Fatal(err)
			}
			gone := time.Now()
			testkit.WaitFor(t, maxWait, "not ready", func() bool {
				if _, err := s.Get(t.Context(), key("k")); !errors.Is(err, store.ErrUnavailable) {
					t.Fatalf("Get during the outage = %v, want ErrUnavailable", err)
				}
				return s.Down() && driver.Writable(key("k")) != nil
			})
			testkit.WaitFor(t, maxWait, "the write breaker opens", func() bool {
				before := sent()
				_, err := s.Put(t.Context(), key("other"), nil, hourly(store.Any))
				return err != nil && sent() == before
			})
			t.Logf("the outage was noticed after %s", time.Since(gone))

			// From now on no write may reach the driver.
			before := sent()
			for range 100 {
				_, err := s.Put(t.Context(), key("k"), []byte("w"), hourly(cas))
				if !errors.Is(err, store.ErrUnavailable) {
					t.Fatalf("Put during the outage = %v, want ErrUnavailable", err)
				}
			}
			if got := sent() - before; got != 0 {
				t.Errorf("%d of 100 writes reached the driver, want 0", got)
			}

			if err := c.back(node); err != nil {
				t.Fatal(err)
			}
			back := time.Now()
			testkit.WaitFor(t, maxWait, "ready again", func() bool {
				return driver.Writable(key("k")) == nil && !s.Down() && !problems.Has(health.StoreReadOnly)
			})
			t.Logf("the store was used again after %s", time.Since(back))
			if rec, err := s.Get(t.Context(), key("k")); err != nil || string(rec.Value) != "v" || rec.CAS != cas {
				t.Errorf("Get after the outage = %+v, %v, want v with CAS %d", rec, err, cas)
			}
		})
	}
}
