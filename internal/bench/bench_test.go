package bench

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWorkloadSchedule(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		workload Workload
		want     []int64 // start of each request, in ms; a request takes 10 ms
	}{
		"per client": {Workload{Clients: 2, Requests: 2}, []int64{0, 0, 10, 10}},
		"total":      {Workload{Clients: 2, Total: 3}, []int64{0, 0, 10}},
		"duration":   {Workload{Clients: 1, Duration: 25 * ms}, []int64{0, 10, 20}},
		"pause":      {Workload{Clients: 1, Requests: 3, Pause: 5 * ms}, []int64{0, 15, 30}},
		"period":     {Workload{Clients: 1, Requests: 3, Period: 50 * ms}, []int64{0, 50, 100}},
		"stagger":    {Workload{Clients: 3, Requests: 1, Delay: ms, Stagger: 2 * ms}, []int64{1, 3, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				var got []int64
				w, start := c.workload, time.Now()
				w.Recorder = NewRecorder()
				w.Do = func(ctx context.Context, _, _ int) error {
					mu.Lock()
					got = append(got, time.Since(start).Milliseconds())
					mu.Unlock()
					time.Sleep(10 * ms)
					return ctx.Err()
				}
				if err := w.Run(t.Context()); err != nil || !slices.Equal(got, c.want) {
					t.Errorf("Run() = %v with requests at %v, want nil and %v", err, got, c.want)
				}
				if s := w.Recorder.Stats(); s.Count != len(c.want) || s.Mean != 10 {
					t.Errorf("Stats() = %+v, want %d requests of 10 ms", s, len(c.want))
				}
			})
		})
	}
}

func TestWorkloadStopsAtFirstErrorUnlessKeepGoing(t *testing.T) {
	broken := Errorf("BROKEN", "on purpose")
	for keepGoing, want := range map[bool]int{false: 1, true: 10} {
		w := Workload{Clients: 1, Requests: 10, KeepGoing: keepGoing, Recorder: NewRecorder()}
		w.Do = func(context.Context, int, int) error { return broken }
		err := w.Run(t.Context())
		if got := w.Recorder.Stats().Kinds["BROKEN"]; errors.Is(err, broken) == keepGoing || got != want {
			t.Errorf("KeepGoing %t: Run() = %v after %d failures, want %d", keepGoing, err, got, want)
		}
	}
}

func TestWorkloadWhileFinishesRequestsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := Workload{Clients: 1, Recorder: NewRecorder(), Do: func(ctx context.Context, _, _ int) error {
			time.Sleep(2 * time.Second)
			return ctx.Err()
		}}
		err := w.While(t.Context(), func() error { time.Sleep(3 * time.Second); return nil })
		if got := w.Recorder.Stats().Count; err != nil || got != 2 {
			t.Errorf("While() = %v after %d requests, want nil after 2", err, got)
		}
	})
}

func TestRecorderBoundsTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRecorder()
		for i := range 1000 {
			r.Add(time.Duration(i/500+1)*time.Millisecond, nil) // 1 ms in the first half, 2 ms in the second
			time.Sleep(time.Second)
		}
		all := r.Timeline()
		got, n := all.OverTime, len(all.OverTime.P50)
		if n > maxWindows || got.Step*float64(n) < 1000 ||
			math.Abs(got.P50[0]-1) > 0.1 || math.Abs(got.P50[n-1]-2) > 0.1 {
			t.Errorf("timeline = %+v, want at most %d windows over 1000 s, from 1 to 2 ms", got, maxWindows)
		}
		if all.Count != 1000 || math.Abs(all.Mean-1.5) > 1e-9 || math.Abs(all.Dev-0.5) > 0.001 ||
			all.P50 != 1 || all.Max != 2 {
			t.Errorf("times = %+v, want count 1000, mean 1.5, deviation 0.5, median 1, maximum 2", all)
		}
	})
}

func TestSpanOverlapCountsTimeOnce(t *testing.T) {
	spans := Union([]Span{{90, 95}, {10, 30}, {0, 12}, {20, 25}, {28, 40}, {100, 200}, {1, 3}})
	if got := (Span{5, 100}).Overlap(spans); got != 40 {
		t.Errorf("Overlap(%v) = %d, want 40", spans, got)
	}
}
