package couchbase

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/store/couchbase"
	"klatch/test/couchbase/cbnode"
)

// fallback is the value of durabilityImpossibleFallback that acknowledges a durable write on one copy.
const fallback = "fallbackToActiveAck"

// The cases share one test, so that they wait for the periodic check together.
func TestLaterUnsafeSettingsAreReported(t *testing.T) {
	t.Parallel()
	cases := []struct {
		set     func(*cbnode.Cluster)
		want    string
		cluster *cbnode.Cluster
		store   *monitored
	}{
		{set: func(c *cbnode.Cluster) { c.SetMaxTTL(time.Hour) }, want: "maximum TTL"},
		{set: func(c *cbnode.Cluster) { c.SetBucketMaxTTL(time.Hour) }, want: "maximum TTL"},
		{set: func(c *cbnode.Cluster) { c.SetFallback(fallback) }, want: "durabilityImpossibleFallback"},
	}
	for i := range cases {
		c := &cases[i]
		c.cluster, c.store = startMonitored(t, 3, 2)
		c.store.wantFailures(0, 0)
		c.cluster.Server(i).Crash()
		c.set(c.cluster)
	}
	for _, c := range cases {
		c.store.awaitProblem(health.StoreUnsafe, c.want)
	}
	t.Run("until they are reset", func(t *testing.T) {
		testkit.Integration(t)
		for _, c := range cases {
			c.cluster.SetMaxTTL(-time.Second)
			c.cluster.SetFallback("disabled")
		}
		for _, c := range cases {
			testkit.WaitFor(t, maxWait, "no problem", func() bool { return c.store.problem(health.StoreUnsafe) == "" })
		}
	})
}

func TestOpenChecksSettingsWhileServerIsDown(t *testing.T) {
	t.Parallel()
	for name, bucket := range map[string]cbnode.Options{
		"maximum TTL": {BucketMaxTTL: time.Hour}, "fallback": {Fallback: fallback},
	} {
		for server := range 3 {
			t.Run(fmt.Sprint(name, " without server ", server), func(t *testing.T) {
				cluster, o := provision(t, bucket, cbnode.Read|cbnode.Write)
				cluster.Server(server).Crash()
				if _, err := couchbase.Open(t.Context(), o); !errors.Is(err, couchbase.ErrMisconfigured) {
					t.Errorf("Open = %v, want ErrMisconfigured", err)
				}
			})
		}
	}
}
