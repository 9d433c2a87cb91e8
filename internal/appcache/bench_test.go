//go:build unix

package appcache

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

// BenchmarkInvalidationsBesideValues reports the CPU time of the whole process, which includes the visits to the
// values in the background. It should not depend on their number.
func BenchmarkInvalidationsBesideValues(b *testing.B) {
	for _, values := range []int{0, 300_000, 1_000_000} {
		for _, count := range []int{10_240, 102_400, 2_048_000} {
			b.Run(fmt.Sprintf("values=%d/invalidations=%d", values, count), func(b *testing.B) {
				c := newCluster(b, 1, 2<<30)
				c.fillProducts(values)
				used := time.Duration(0)
				for i := 0; b.Loop(); i++ {
					calls, before := invalidations(articles, i*count, count), cpuTime(b)
					for _, call := range calls {
						c.invalidate(0, call.Scopes...)
					}
					used += cpuTime(b) - before
				}
				b.ReportMetric(float64(used.Microseconds())/float64(b.N*count), "CPU-µs/invalidation")
			})
		}
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkCopy reports the CPU time that the leader and a new backup need together for each value.
func BenchmarkCopy(b *testing.B) {
	const values = 200_000
	c := newCluster(b, 1, 2<<30)
	for r, i := c.begin(0), 0; i < values; i++ {
		r.fill(keyScope(i), strings.Repeat("x", 100))
	}
	before := cpuTime(b)
	for b.Loop() {
		backup := c.join()
		c.settle()
		backup.leave()
	}
	b.ReportMetric(float64((cpuTime(b)-before).Nanoseconds())/float64(b.N*values), "CPU-ns/value")
}
