package tenants

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/platform"
)

// timeSlice is the length of one measurement of a cell. It is short, so that the slices of a round share the same host
// speed and garbage collection phase. On a noisy host, slices of 50 ms had four times the error.
const timeSlice = 3 * time.Millisecond

// timePerThread extends the slices for many threads, so that each of them sends several requests.
const timePerThread = 200 * time.Microsecond

// series has the measurements of one cell.
type series struct {
	loadgen.Recorder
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
		for _, handlers := range r.Handlers {
			r.measureCells(sites, threads, handlers)
		}
	}
}

// measureCells measures the cells for one number of threads and handlers. Each round gives every site one time slice.
func (r run) measureCells(sites map[int]*site, threads, handlers int) {
	order := slices.Collect(maps.Keys(sites))
	cells := map[int]*series{} // by number of tenants
	length := max(timeSlice, time.Duration(threads)*timePerThread)
	for round := range max(r.Time/length, 1) + 1 {
		rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		for _, tenants := range order {
			if round <= 1 { // round 0 opens the connections
				cells[tenants] = &series{}
			}
			s := cells[tenants]
			w := r.visitors(&s.Recorder, threads, handlers, sites[tenants])
			w.Duration = length
			r.measureSlice(s, w)
		}
	}
	baseline := cells[0]
	for _, tenants := range r.Tenants {
		s := cells[tenants]
		times := s.Stats()
		ratio, low, high := pairedRatio(s.rates, baseline.rates)
		r.Cells = append(r.Cells, Cell{
			Tenants: tenants, Handlers: handlers, Threads: threads, P50: times.P50, P99: times.P99,
			Rate: median(s.rates), Baseline: median(baseline.rates),
			Cost: median(s.costs), BaselineCost: median(baseline.costs),
			Ratio: ratio, RatioLow: low, RatioHigh: high,
		})
	}
}

// measureSlice runs w, which records in s, as one time slice.
func (r run) measureSlice(s *series, w loadgen.Workload) {
	before, cpu := s.Stats().Count, platform.CPUTime()
	elapsed := r.Run(w)
	cpu = platform.CPUTime() - cpu
	requests := float64(max(s.Stats().Count-before, 1)) // a stall can outlast the slice
	s.rates = append(s.rates, requests/elapsed.Seconds())
	s.costs = append(s.costs, float64(cpu.Microseconds())/requests)
}

// pairedRatio returns the median of a[i]/b[i] and its 95 % confidence interval, by the sign test. Whatever slows down
// both halves of a pair cancels out.
func pairedRatio(a, b []float64) (ratio, low, high float64) {
	ratios := make([]float64, len(a))
	for i := range ratios {
		ratios[i] = a[i] / b[i]
	}
	slices.Sort(ratios)
	n := float64(len(ratios))
	outside := max(int((n-1.96*math.Sqrt(n)-1)/2), 0) // on each side
	return median(ratios), ratios[outside], ratios[len(ratios)-1-outside]
}
