package tenants

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"klatch/internal/bench"
	"klatch/internal/sys/platform"
)

// timeSlice is the length of one measurement of a cell.
const timeSlice = 50 * time.Millisecond

// series has the measurements of one cell, per time slice.
type series struct {
	bench.Workload
	rates []float64 // requests per second
	costs []float64 // CPU time per request, in µs
}

// rate uses the best slices, because other load on the machine slows down many of them.
func (s *series) rate() float64 { return decile(9, s.rates) }

func (s *series) cost() float64 { return decile(1, s.costs) }

func (s *series) measure(ctx context.Context) error {
	before, cpu := s.Recorder.Stats(), platform.CPUTime()
	err := s.Run(ctx)
	cpu = platform.CPUTime() - cpu
	after := s.Recorder.Stats()
	requests := float64(after.Count - before.Count)
	s.rates = append(s.rates, requests/(after.Seconds-before.Seconds))
	s.costs = append(s.costs, float64(cpu.Microseconds())/max(requests, 1))
	return err
}

// grid measures all cells.
func (r *run) grid(ctx context.Context) error {
	sites := map[int]*site{} // by number of tenants
	for _, tenants := range append([]int{0}, r.Tenants...) {
		r.logf("starting a node with %d tenants", tenants)
		s, err := r.startSite(ctx, "", r.Handlers...)
		if err == nil {
			err = s.populate(ctx, tenants, sessionsPerSite)
		}
		if err != nil {
			return fmt.Errorf("start a node with %d tenants: %w", tenants, err)
		}
		sites[tenants] = s
	}
	for _, threads := range r.Threads {
		r.logf("measuring with %d threads", threads)
		if err := r.measureCells(ctx, sites, threads); err != nil {
			return fmt.Errorf("%d threads: %w", threads, err)
		}
	}
	return nil
}

// measureCells measures the cells for one number of threads, interleaved.
func (r *run) measureCells(ctx context.Context, sites map[int]*site, threads int) error {
	type key struct{ tenants, handlers int }
	var keys []key
	for _, handlers := range r.Handlers {
		for tenants := range sites {
			keys = append(keys, key{tenants, handlers})
		}
	}
	cells := map[key]*series{}
	for round := range int(r.Time/timeSlice) + 1 {
		for _, i := range rand.Perm(len(keys)) {
			k := keys[i]
			if round <= 1 { // round 0 is a warm-up
				cells[k] = &series{Workload: r.visitors(threads, k.handlers, sites[k.tenants])}
				cells[k].Duration = timeSlice
			}
			if err := cells[k].measure(ctx); err != nil {
				return fmt.Errorf("%d tenants, %d handlers: %w", k.tenants, k.handlers, err)
			}
		}
	}
	for _, tenants := range r.Tenants {
		for _, handlers := range r.Handlers {
			s, baseline := cells[key{tenants, handlers}], cells[key{0, handlers}]
			times := s.Recorder.Stats()
			r.result.Cells = append(r.result.Cells, Cell{
				Tenants: tenants, Handlers: handlers, Threads: threads, P50: times.P50, P99: times.P99,
				Rate: s.rate(), Baseline: baseline.rate(), Cost: s.cost(), BaselineCost: baseline.cost(),
			})
		}
	}
	return nil
}
