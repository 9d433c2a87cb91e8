package cache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"klatch/internal/telemetry/metrics"
)

func double(_ context.Context, key int) (int, error) { return 2 * key, nil }

func TestStatsCountsReadsAndLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cache := t.Context(), newCaches(newHubs(t, 1), double, Options[int, int]{})[0]
		_, first := cache.GetMany(ctx, sequence(3))
		_, second := cache.GetMany(ctx, sequence(4))
		_, third := cache.Get(ctx, 0)
		bytes := cache.Stats().Bytes
		if err := errors.Join(first, second, third); err != nil || bytes == 0 {
			t.Fatalf("got %v and %d bytes, want nil and some", err, bytes)
		}
		if got, want := cache.Stats(), (Stats{Hits: 4, Misses: 4, Loads: 4, Entries: 4, Bytes: bytes}); got != want {
			t.Errorf("Stats() = %+v, want %+v", got, want)
		}
	})
}

// misses is a metrics.Writer that keeps the misses by label.
type misses struct {
	metrics.Writer
	byCache map[string]uint64
}

func (m misses) Counters(_, _, _ string, counts metrics.Counts, labels ...string) {
	m.byCache[labels[1]] = counts["miss"]
}
func (misses) Counter(string, string, uint64, ...string)                 {}
func (misses) Gauge(string, string, float64, ...string)                  {}
func (misses) Histogram(string, string, metrics.Distribution, ...string) {}

func TestMetricsHaveBoundedLabels(t *testing.T) {
	hub := newHubs(t, 1)[0]
	for i := range maxLabels + 5 {
		if _, err := New(hub, fmt.Sprint("\xff", i), double, Options[int, int]{}).Get(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
	}
	got := map[string]uint64{}
	if hub.WriteMetrics(misses{byCache: got}); len(got) != maxLabels+1 || got["?0"] != 1 || got[otherLabel] != 5 {
		t.Errorf("misses = %v, want 1 for each of %d caches and 5 for the others", got, maxLabels)
	}
}

func TestSpansHaveTheCacheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spans := tracetest.NewSpanRecorder()
		ctx, _ := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)).Tracer("test").Start(t.Context(), "request")
		cache := newCaches(newHubs(t, 2), double, Options[int, int]{TTL: time.Hour})[0]
		for _, node := range []int{0, 0, 1} {
			if _, err := cache.Get(ctx, ownedBy(cache, node)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if err := cache.InvalidateAll(ctx); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, span := range spans.Ended() {
			if slices.Contains(span.Attributes(), attribute.String("klatch.cache", "test")) {
				got = append(got, span.Name())
			}
		}
		want := []string{
			"load cache entries", "fetch cache entries from a peer", "invalidate cache entries",
		}
		if !slices.Equal(got, want) {
			t.Errorf("spans = %q, want %q", got, want)
		}
	})
}
