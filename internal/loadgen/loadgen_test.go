package loadgen

import (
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
				w.Do = func(int, int) {
					mu.Lock()
					got = append(got, time.Since(start).Milliseconds())
					mu.Unlock()
					time.Sleep(10 * ms)
				}
				if elapsed := w.Run(t.Context()); elapsed != time.Since(start) || !slices.Equal(got, c.want) {
					t.Errorf("Run() = %v with requests at %v, want %v and %v", elapsed, got, time.Since(start), c.want)
				}
			})
		})
	}
}

func TestWorkloadWhileFinishesRequestsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finished := 0
		w := Workload{Clients: 1, Do: func(int, int) {
			time.Sleep(2 * time.Second)
			finished++
		}}
		w.While(t.Context(), func() { time.Sleep(3 * time.Second) })
		if finished != 2 {
			t.Errorf("While() returned after %d requests, want 2", finished)
		}
	})
}

func TestRunStopsAtFirstFailure(t *testing.T) {
	broken := errors.New("on purpose")
	requests, err := Run(t.Context(), t.Logf, func(r *Runner, requests *int) {
		r.Step("round %d", 1)
		r.Run(Workload{Clients: 2, Do: func(client, _ int) {
			if client == 0 { // the other would run forever
				*requests++
				r.Check(broken)
			}
		}})
		t.Error("the benchmark continued after the failure")
	})
	if requests != 1 || !errors.Is(err, broken) || err.Error() != "round 1: on purpose" {
		t.Errorf("Run() = %d, %v, want 1 and the failure with its step", requests, err)
	}
}

func TestRunCallsCleanupsInReverseOrder(t *testing.T) {
	broken := errors.New("on purpose")
	got, err := Run(t.Context(), t.Logf, func(r *Runner, events *[]string) {
		record := func(event string) func() { return func() { *events = append(*events, event) } }
		r.Cleanup(record("outer"))
		r.Scope(func() { r.Cleanup(record("first scope")) })
		r.Scope(func() {
			r.Cleanup(record("a"))
			r.Cleanup(func() { r.Check(errors.New("a later failure")) })
			r.Cleanup(record("b"))
			r.Check(broken)
		})
	})
	if want := []string{"first scope", "b", "a", "outer"}; !slices.Equal(got, want) || !errors.Is(err, broken) {
		t.Errorf("Run() = %q, %v, want %q, %v", got, err, want, broken)
	}
}

func TestRecorderCountsErrorsByKind(t *testing.T) {
	var r Recorder
	r.Add(10*time.Millisecond, nil)
	for range 10 {
		r.Add(time.Second, Errorf("BROKEN", "on purpose"))
	}
	if s := r.Stats(); s.Count != 1 || s.Mean != 10 || s.Errors != 10 || s.Kinds["BROKEN"] != 10 {
		t.Errorf("Stats() = %+v, want one request of 10 ms and 10 errors", s)
	}
}

func TestRecorderBoundsTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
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
