// Package growth checks that the cost of an operation grows no faster than declared. It runs the operation at sizes n
// and 10n and compares allocations and store traffic. These are counts, so neither the machine's speed nor its load
// matters, and each case runs once. Work that neither allocates nor uses the store is left to the benchmarks.
//
// Allocations are those of the whole process, so a test that uses this package must not be parallel. It should have
// the build constraint !race, because the race detector makes sync.Pool drop items at random.
package growth

import (
	"flag"
	"fmt"
	"math"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"

	"klatch/internal/testkit/fake"
	"klatch/store/memory"
)

var scale = flag.Int("growth.scale", 1, "multiply the sizes of the growth tests by this `factor`")

// Order is the exponent of a complexity. Logarithmic factors are within the tolerance.
type Order int

// The complexities that a case can declare.
const (
	Constant Order = iota
	Linear
)

// Case is an operation with one size that varies.
type Case struct {
	Name string
	N    int // the smaller size
	Want Order
	// Prepare sets up size n on an empty store, and returns the operation to measure. Both run in a synctest bubble.
	Prepare func(t *testing.T, s *fake.Store, n int) (operation func())
}

// measures lists what is compared. A cost may exceed the declared growth by the factor tolerance, and smaller costs
// than floor are noise.
var measures = [...]struct {
	name             string
	tolerance, floor float64
}{
	{"allocations", 3, 50},
	{"allocated bytes", 3, 16 << 10},
	{"store bytes", 2, 256},
}

type cost [len(measures)]float64

// Check runs a case as a subtest.
func Check(t *testing.T, c Case) {
	t.Helper()
	t.Run(c.Name, func(t *testing.T) {
		if excess := c.excess(t); excess != "" {
			t.Error(excess)
		}
	})
}

// excess describes the measures that grow faster than c.Want. It returns "" if there are none.
func (c Case) excess(t *testing.T) string {
	// The larger size must not pay for refilling a sync.Pool. Each CPU has its own, and garbage collection drains them.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	n := c.N * *scale
	small, large := c.measure(t, n), c.measure(t, 10*n)
	var found []string
	for i, m := range measures {
		limit := math.Pow10(int(c.Want)) * m.tolerance * max(small[i], m.floor)
		if large[i] > limit {
			found = append(found, fmt.Sprintf("%s = %.0f at size %d and %.0f at size %d, want at most %.0f",
				m.name, small[i], n, large[i], 10*n, limit))
		}
	}
	return strings.Join(found, "\n")
}

// measure returns the cost of the operation at size n, including the background work that it starts.
func (c Case) measure(t *testing.T, n int) (spent cost) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.NewStore(memory.New(memory.Options{}))
		t.Cleanup(func() { s.Close() })
		measured.store = s
		operation := c.Prepare(t, s, n)
		synctest.Wait()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		moved := s.Bytes()
		operation()
		synctest.Wait()
		moved = s.Bytes() - moved
		runtime.ReadMemStats(&after)
		spent = cost{
			float64(after.Mallocs - before.Mallocs), float64(after.TotalAlloc - before.TotalAlloc), float64(moved),
		}
	})
	return spent
}

// Repeat joins n copies of pattern with sep. In each copy, # stands for its number, padded to a fixed width.
func Repeat(pattern, sep string, n int) string {
	copies := make([]string, n)
	for i := range copies {
		copies[i] = strings.ReplaceAll(pattern, "#", fmt.Sprintf("%06d", i))
	}
	return strings.Join(copies, sep)
}

var group = regexp.MustCompile(`<.*?>`)

// Expand replaces each group in angle brackets with n copies of its content, as in [Repeat].
func Expand(text, sep string, n int) string {
	return group.ReplaceAllStringFunc(text, func(g string) string { return Repeat(strings.Trim(g, "<>"), sep, n) })
}
