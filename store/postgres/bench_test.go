package postgres

import (
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"klatch/internal/platform"
	"klatch/store"
)

// BenchmarkGet measures the CPU time of a read, in the client and the server together. See
// docs/operations/capacity.md#large-clusters.
func BenchmarkGet(b *testing.B) {
	const records, callers = 256, 16
	url, user := database(b)
	s := connect(b, url+slowMachine, user)
	for _, bytes := range []int{1 << 10, 4 << 10, 16 << 10} {
		value := make([]byte, bytes)
		rand.Read(value) // the server would compress zeros
		for i := range records {
			if _, err := s.Put(b.Context(), key(fmt.Sprint(i)), value, hourly(store.Any)); err != nil {
				b.Fatal(err)
			}
		}
		b.Run(fmt.Sprint("bytes=", bytes), func(b *testing.B) {
			before := platform.CPUTime() + server.CPUTime()
			var reads atomic.Int64
			var running sync.WaitGroup
			for range callers {
				running.Go(func() {
					for i := reads.Add(1); i <= int64(b.N); i = reads.Add(1) {
						if _, err := s.Get(b.Context(), key(fmt.Sprint(i%records))); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			running.Wait()
			spent := platform.CPUTime() + server.CPUTime() - before
			b.ReportMetric(float64(spent.Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
}
