package vitals

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/telemetry/metrics"
)

func TestRecorderKeepsFifteenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests metrics.Histogram
		reads := uint64(0)
		r := New(func() Counts {
			requests.Observe(3 * time.Millisecond)
			requests.Observe(40 * time.Millisecond)
			reads += 7
			return Counts{Requests: requests.Read(), Reads: reads, Memory: 99}
		}, time.Now)
		ctx, cancel := context.WithCancel(t.Context())
		go r.Run(ctx)
		time.Sleep(20*time.Minute + time.Second)
		cancel()
		synctest.Wait()

		all := r.After(0)
		newest := all[len(all)-1]
		if len(all) != Kept || newest.Number != Number(time.Now()) || all[0].Number != newest.Number-int64(Kept)+1 {
			t.Fatalf("got %d samples numbered %d to %d, want Kept samples up to %d",
				len(all), all[0].Number, newest.Number, Number(time.Now()))
		}
		if newest.Reads != 7 || newest.Memory != 99 || newest.Requests.Count() != 2 {
			t.Errorf("newest sample = %+v, want 7 reads, 99 bytes and 2 requests", newest)
		}
		if median := newest.Requests.Quantile(0.5); median < 3*time.Millisecond || median > 4*time.Millisecond {
			t.Errorf("median = %s, want 3ms to 4ms", median)
		}
		if since := r.After(newest.Number - 2); len(since) != 2 {
			t.Errorf("After returned %d samples, want 2", len(since))
		}
	})
}

// Counters drop when a tenant is removed.
func TestSampleClampsDecreasingCounters(t *testing.T) {
	s := sample(time.Now(), Counts{Reads: 5, Requests: metrics.Distribution{Count: 1, Buckets: []uint64{0, 1}}},
		Counts{Requests: metrics.Distribution{Buckets: []uint64{0, 0}}})
	if s.Reads != 0 || s.Requests.Count() != 0 {
		t.Errorf("sample = %+v, want no reads or requests", s)
	}
}
