//go:build e2e && linux

package lifecycle

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"klatch/internal/loadgen"
)

const (
	sampleInterval = 10 * time.Second
	// soakWarmUp is the time in which the working set of the soak profile becomes stationary.
	soakWarmUp = 15 * time.Minute
	// maxRise is how much the level of a curve may rise from the middle third of a run to the last.
	maxRise = 0.10
)

// resources are the columns of soak.csv, after the time and the node. Each is a metric or the size of a directory.
var resources = []struct {
	name, metric, dir string
	unit              float64
}{
	// The garbage collector's goal is twice the live heap.
	{name: "live heap (MiB)", metric: "go_memstats_next_gc_bytes", unit: 2 << 20},
	{name: "RSS (MiB)", metric: "process_resident_memory_bytes", unit: 1 << 20},
	{name: "goroutines", metric: "go_goroutines", unit: 1},
	{name: "file descriptors", metric: "process_open_fds", unit: 1},
	{name: "database file (MiB)", metric: `klatch_store_bytes{part="file"}`, unit: 1 << 20},
	{name: "in use in the database (MiB)", metric: `klatch_store_bytes{part="used"}`, unit: 1 << 20},
	{name: "WAL (MiB)", dir: "etcd/member/wal", unit: 1 << 20},
	{name: "data directory (MiB)", dir: ".", unit: 1 << 20},
}

// resourceCurves is a workload that samples the resources of each server into soak.csv, and requires that they level
// off. The level of a server that is restarted depends on how long it happens to run, so it may also rise to that of
// the first server.
func resourceCurves(c *clients) {
	s := c.site
	file, err := os.Create(filepath.Join(*binDir, "soak.csv"))
	s.check(err)
	writeRow := func(row string) {
		if _, err := fmt.Fprintln(file, row); err != nil {
			s.t.Error(err)
		}
	}
	header := "minutes,node"
	for _, resource := range resources {
		header += "," + resource.name
	}
	writeRow(header)

	servers, began := s.servers(), time.Now()
	curves := map[*machine][]curve{}
	for _, m := range servers {
		curves[m] = make([]curve, len(resources))
	}
	sampler := loadgen.Workload{Clients: len(servers), Period: sampleInterval, Do: func(server, _ int) {
		m := servers[server]
		values, err := m.sample()
		if err != nil { // normal during a fault; curve.level notices if too many samples are missing
			s.logf("no sample of %s: %v", m, err)
			return
		}
		at := time.Since(began)
		row := fmt.Sprintf("%.2f,%s", at.Minutes(), m)
		for i, value := range values {
			curves[m][i] = append(curves[m][i], point{at, value})
			row += fmt.Sprintf(",%.1f", value)
		}
		writeRow(row)
	}}
	c.running.Go(func() {
		defer file.Close()
		sampler.Run(c.ctx)
	})
	c.finalChecks = append(c.finalChecks, func() { s.checkCurves(curves, time.Since(began)) })
}

func (s *site) checkCurves(curves map[*machine][]curve, run time.Duration) {
	for i, resource := range resources {
		for _, m := range s.servers() {
			report, err := curves[m][i].levelsOff(run, curves[s.servers()[0]][i])
			if err != nil {
				s.t.Errorf("%s of %s: %v", resource.name, m, err)
			} else {
				s.logf("%s of %s: %s", resource.name, m, report)
			}
		}
	}
}

// sample returns a server's use of each of the resources.
func (m *machine) sample() ([]float64, error) {
	metrics, err := scrape(m.ip)
	if err != nil {
		return nil, err
	}
	var values []float64
	for _, resource := range resources {
		var value float64
		if resource.dir != "" {
			value = dirBytes(filepath.Join(m.data(), resource.dir))
		} else {
			value, err = metrics.sum(resource.metric)
		}
		if err != nil {
			return nil, err
		}
		values = append(values, value/resource.unit)
	}
	return values, nil
}

func dirBytes(dir string) (total float64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // files come and go
		if info, err := os.Stat(path); err == nil {
			total += float64(info.Size())
		}
		return nil
	})
	return total
}

// curve is the use of one resource over time, sampled about every sampleInterval.
type curve []point

type point struct {
	at    time.Duration // since the start of the run
	value float64
}

// level returns the mean of the samples between two times that lie between their 70th and 90th percentiles. Unlike the
// peak, it ignores the spikes that faults cause. Unlike the median, it hardly depends on the phase of a sawtooth.
func (c curve) level(from, to time.Duration) (float64, error) {
	var values []float64
	for _, p := range c {
		if p.at >= from && p.at < to {
			values = append(values, p.value)
		}
	}
	if want := int((to - from) / sampleInterval / 2); len(values) < want {
		return 0, fmt.Errorf("%d samples from %s to %s, want at least %d", len(values), from, to, want)
	}
	slices.Sort(values)
	high, sum := values[len(values)*7/10:len(values)*9/10], 0.0
	for _, value := range high {
		sum += value
	}
	return sum / float64(len(high)), nil
}

// levelsOff returns an error if the level in the last third of a run exceeds by more than maxRise the level in the
// middle third, both of this curve and of reference. The first third is the warm-up. report describes the curve.
func (c curve) levelsOff(run time.Duration, reference curve) (report string, err error) {
	middle, middleErr := c.level(run/3, run*2/3)
	allowed, referenceErr := reference.level(run/3, run*2/3)
	last, lastErr := c.level(run*2/3, run)
	if err := cmp.Or(middleErr, referenceErr, lastErr); err != nil {
		return "", err
	}
	peak := slices.MaxFunc(c, func(a, b point) int { return cmp.Compare(a.value, b.value) })
	report = fmt.Sprintf("%.1f in the middle third, %.1f in the last, peak %.1f", middle, last, peak.value)
	if limit := max(middle, allowed) * (1 + maxRise); last > limit {
		return "", fmt.Errorf("%s; want at most %.1f in the last", report, limit)
	}
	return report, nil
}

func TestCurveLevelsOff(t *testing.T) {
	sawtooth := func(minute float64) float64 { return 10 + 64*math.Mod(minute/2.7, 1) }
	step := func(at, before, after float64) func(float64) float64 {
		return func(minute float64) float64 {
			if minute < at {
				return before
			}
			return after
		}
	}
	for _, test := range []struct {
		name      string
		value     func(minute float64) float64 // NaN is a missing sample
		reference func(minute float64) float64 // defaults to value
		want      bool
	}{
		{name: "constant", value: step(0, 100, 100), want: true},
		{name: "warm-up", value: func(m float64) float64 { return min(m, 15) }, want: true},
		{name: "sawtooth", value: sawtooth, want: true},
		{name: "late spike", value: step(59, 100, 500), want: true},
		{name: "rise to the reference", value: step(40, 50, 100), reference: step(0, 100, 100), want: true},
		{name: "rise beyond the reference", value: step(40, 50, 120), reference: step(0, 100, 100)},
		{name: "linear", value: func(m float64) float64 { return m }},
		{name: "square root", value: math.Sqrt},
		{name: "slow leak", value: func(m float64) float64 { return 100 + m }},
		{name: "leak under a sawtooth", value: func(m float64) float64 { return sawtooth(m) + m }},
		{name: "late step", value: step(50, 100, 117)},
		{name: "samples end", value: step(45, 100, math.NaN())},
	} {
		for seed := range uint64(100) {
			random := rand.New(rand.NewPCG(seed, 0))
			sample := func(value func(float64) float64) (c curve) {
				for at := time.Duration(0); at < time.Hour; at += sampleInterval {
					// Add noise of 2 %, and lose a tenth of the samples.
					if v := value(at.Minutes()); !math.IsNaN(v) && random.IntN(10) > 0 {
						c = append(c, point{at, v * (0.98 + 0.04*random.Float64())})
					}
				}
				return c
			}
			c := sample(test.value)
			reference := c
			if test.reference != nil {
				reference = sample(test.reference)
			}
			if report, err := c.levelsOff(time.Hour, reference); (err == nil) != test.want {
				t.Errorf("%s, seed %d: levelsOff = %q, %v, want success: %t", test.name, seed, report, err, test.want)
				break
			}
		}
	}
}
