package tenants

import (
	"math/rand/v2"
	"time"

	"klatch/internal/bench"
	"klatch/internal/sys/platform"
)

// timeSlice is the length of one measurement of a cell.
const timeSlice = 50 * time.Millisecond

// series has the measurements of one cell.
type series struct {
	bench.Recorder
	rates []float64 // requests per second, per time slice
	costs []float64 // CPU time per request in µs, per time slice
}

// grid measures all cells.
func (r run) grid() {
	sites := map[int]*site{} // by number of tenants
	for _, tenants := range append([]int{0}, r.Tenants...) {
		r.Step("starting a node with %d tenants", tenants)
		s := startSite(r.Runner, memory, nil, r.Handlers...)
		s.populate(tenants, sessionsPerSite)
		sites[tenants] = s
	}
	for _, threads := range r.Threads {
		r.Step("measuring with %d threads", threads)
		r.measureCells(sites, threads)
	}
}

// measureCells measures the cells for one number of threads, interleaved.
func (r run) measureCells(sites map[int]*site, threads int) {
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
				cells[k] = &series{}
			}
			s := cells[k]
			w := r.visitors(&s.Recorder, threads, k.handlers, sites[k.tenants])
			w.Duration = timeSlice
			before, cpu := s.Stats().Count, platform.CPUTime()
			elapsed := r.Run(w)
			cpu = platform.CPUTime() - cpu
			requests := float64(s.Stats().Count - before)
			s.rates = append(s.rates, requests/elapsed.Seconds())
			s.costs = append(s.costs, float64(cpu.Microseconds())/max(requests, 1))
		}
	}
	for _, tenants := range r.Tenants {
		for _, handlers := range r.Handlers {
			s, baseline := cells[key{tenants, handlers}], cells[key{0, handlers}]
			times := s.Stats()
			r.Cells = append(r.Cells, Cell{
				Tenants: tenants, Handlers: handlers, Threads: threads, P50: times.P50, P99: times.P99,
				// Use the best slices, because other load on the machine slows down many of them.
				Rate: decile(9, s.rates), Baseline: decile(9, baseline.rates),
				Cost: decile(1, s.costs), BaselineCost: decile(1, baseline.costs),
			})
		}
	}
}
