//go:build e2e && linux

package bench

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/prometheus/procfs"

	"klatch/internal/loadgen"
)

// turnTime is how long a contender takes the load in each round.
const turnTime = time.Second

// contender is a deployment under test.
type contender struct {
	name string
	pids []int // the processes whose CPU time counts
	// turn sends the named load for about turnTime.
	turn func(b *testing.B, load string) sample
}

// sample is the result of one turn.
type sample struct {
	requests  float64
	perSecond float64
	p99       float64 // in ms
}

// compare runs a sub-benchmark for each load, which prints a table of medians. Ratios are to the first contender in the
// same round.
func compare(b *testing.B, contenders []contender, loads ...string) {
	for _, load := range loads {
		b.Run(load, func(b *testing.B) {
			results := make([]struct{ perSecond, ratio, p99, cpu []float64 }, len(contenders))
			for round := 0; b.Loop(); round++ {
				for i, c := range contenders {
					cpu := c.cpuSeconds(b)
					got := c.turn(b, load)
					r := &results[i]
					r.cpu = append(r.cpu, 1e6*(c.cpuSeconds(b)-cpu)/got.requests)
					r.perSecond = append(r.perSecond, got.perSecond)
					r.ratio = append(r.ratio, got.perSecond/results[0].perSecond[round])
					r.p99 = append(r.p99, got.p99)
				}
			}
			b.ReportMetric(0, "ns/op") // hides the duration of a round

			table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
			fmt.Fprintln(table, "\t\trequests/s\tratio (range)\tp99 ms\tCPU µs/request\tRSS MB, first process")
			for i, r := range results {
				fmt.Fprintf(table, "\t%s\t%.0f\t%.2f (%.2f to %.2f)\t%.1f\t%.1f\t%d\n", contenders[i].name,
					median(r.perSecond), median(r.ratio), slices.Min(r.ratio), slices.Max(r.ratio),
					median(r.p99), median(r.cpu), status(b, contenders[i].pids[0]).VmRSS/1e6)
			}
			check(b, table.Flush())
		})
	}
}

// generate runs a workload whose requests must all succeed.
func generate(b *testing.B, w loadgen.Workload, request func(client, n int) error) sample {
	var recorder loadgen.Recorder
	w.Do = func(client, n int) {
		start := time.Now()
		err := request(client, n)
		recorder.Add(time.Since(start), err)
	}
	elapsed := w.Run(b.Context())
	stats := recorder.Stats()
	if stats.Errors > 0 {
		b.Fatalf("%d requests failed, for example: %q", stats.Errors, stats.Samples)
	}
	return sample{float64(stats.Count), float64(stats.Count) / elapsed.Seconds(), stats.P99}
}

func (c contender) cpuSeconds(b *testing.B) (sum float64) {
	for _, pid := range c.pids {
		process, err := procfs.NewProc(pid)
		check(b, err)
		stat, err := process.Stat()
		check(b, err)
		sum += stat.CPUTime()
	}
	return sum
}

func status(b *testing.B, pid int) procfs.ProcStatus {
	process, err := procfs.NewProc(pid)
	check(b, err)
	status, err := process.NewStatus()
	check(b, err)
	return status
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
